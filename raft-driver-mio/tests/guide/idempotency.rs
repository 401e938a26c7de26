const KEY_LIFETIME: Duration = Duration::from_hours(24);

#[derive(Clone, Default, Serialize, Deserialize)]
struct Jobs {
    jobs: Vec<String>,
    /// The job that each idempotency key has created.
    created: BTreeMap<String, usize>,
    /// The same keys, oldest first.
    expiries: VecDeque<(Duration, String)>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Submit {
    key: String,
    job: String,
}

impl StateMachine for Jobs {
    type Command = Submit;
    /// The number of the job.
    type Answer = Result<usize, String>;

    fn apply(&mut self, Submit { key, job }: Submit, at: &At) -> Self::Answer {
        let expired = self.expiries.partition_point(|(end, _)| *end <= at.time);
        for (_, key) in self.expiries.drain(..expired) {
            self.created.remove(&key);
        }
        match self.created.get(&key) {
            Some(&number) if self.jobs[number] == job => Ok(number),
            Some(_) => Err("this key was used for another job".to_owned()),
            None => {
                self.created.insert(key.clone(), self.jobs.len());
                self.expiries.push_back((at.time + KEY_LIFETIME, key));
                self.jobs.push(job);
                Ok(self.jobs.len() - 1)
            }
        }
    }
}
