//! The table of members and the verdict, as `raft status --all` and `raft members` print them.

#[cfg(test)]
mod tests;

use raft_core::NodeId;
use raft_driver_mio::raft_replica::member::verdict;
use raft_driver_mio::status::LogStatus;

use super::survey::Survey;
use crate::hold::Hold;

const HEADINGS: [&str; 7] = [
    "ID",
    "ADDRESS",
    "ROLE",
    "VERSION",
    "LAG",
    "LAST CONTACT",
    "NOTES",
];
const UNKNOWN: &str = "-";
const REHEARSAL: &str =
    "This cluster is a rehearsal: it was made from a copy by raft recover --rehearsal.\n";

type Row = [String; HEADINGS.len()];

pub(super) fn of(survey: &Survey) -> String {
    let findings = survey.findings();
    let mut rows: Vec<Row> = findings
        .ids()
        .map(|id| row(survey, &findings, id))
        .collect();
    let mut headings = HEADINGS.map(str::to_owned);
    if rows.iter().all(|[.., notes]| notes.is_empty()) {
        headings[HEADINGS.len() - 1].clear();
    }
    rows.insert(0, headings);
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let line = |row: &Row| {
        let cells = row.iter().enumerate();
        let cells = cells.map(|(column, cell)| format!("{cell:0$}  ", width(column)));
        cells.collect::<String>().trim_end().to_owned() + "\n"
    };
    let table: String = rows.iter().map(line).collect();
    let refusals = survey.status.log.iter().flat_map(|log| &log.refused_joins);
    let refusals: String = refusals.map(|sentence| format!("{sentence}\n")).collect();
    let versions = survey.status.log.as_ref().and_then(describe_versions);
    let versions = versions.map_or(String::new(), |line| line + "\n");
    let is_rehearsal = survey.status.log.as_ref().is_some_and(|log| log.rehearsal);
    let rehearsal = if is_rehearsal { REHEARSAL } else { "" };
    let hold = Hold::of_program(&survey.status).map_or(String::new(), |hold| hold.explain() + "\n");
    format!(
        "{table}\n{rehearsal}{hold}{versions}{refusals}{}\n",
        findings.verdict().text
    )
}

/// `None` until a version is active.
pub(super) fn describe_versions(log: &LogStatus) -> Option<String> {
    let active = Some(log.active_version).filter(|version| *version > 0)?;
    let mut text = format!("state machine: version {active} is active");
    if log.supported_version > active || log.max_version.is_some() {
        text += &format!(", this node supports {}", log.supported_version);
    }
    if let Some(limit) = log.max_version {
        text += &format!(", its max_version of {limit} is committed");
    }
    let holders = Vec::from_iter(log.version_held_by.iter().map(NodeId::to_string));
    Some(match &holders[..] {
        [] => text,
        [id] => format!("{text}; held back by node {id}"),
        ids => format!("{text}; held back by nodes {}", ids.join(", ")),
    })
}

fn row(survey: &Survey, findings: &verdict::Survey<'_>, id: NodeId) -> Row {
    let status = &survey.status;
    let report = survey.response(id);
    let peer = status.peers.iter().find(|peer| peer.id == id);
    let is_local = id == status.node_id;
    let address = findings
        .member(id)
        .and_then(|member| member.address.clone())
        .or(peer.map(|peer| peer.name.clone()))
        .or(is_local.then(|| status.listen.to_string()));
    let contact = match (report, peer.and_then(|peer| peer.last_received_seconds)) {
        _ if is_local => "this node".to_owned(),
        (Some(_), _) => "now".to_owned(),
        (None, Some(seconds)) => age(seconds),
        (None, None) => "never".to_owned(),
    };
    let known = |cell: Option<String>| cell.unwrap_or_else(|| UNKNOWN.to_owned());
    [
        id.to_string(),
        known(address),
        role(findings, id).to_owned(),
        known(report.map(|report| report.version.escape_debug().to_string())),
        known(findings.lag(id).map(|lag| lag.to_string())),
        contact,
        notes(survey, findings, id),
    ]
}

fn role(findings: &verdict::Survey<'_>, id: NodeId) -> &'static str {
    match findings.member(id) {
        _ if findings.leader().is_some_and(|(leader, _)| leader == id) => "leader",
        Some(member) if member.votes => "voter",
        Some(member) if member.learner => "learner",
        Some(_) => "joining",
        None if findings.log.is_none() => "voter",
        None => UNKNOWN,
    }
}

fn age(seconds: f64) -> String {
    match seconds as u64 {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7200 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3600),
    }
}

fn notes(survey: &Survey, findings: &verdict::Survey<'_>, id: NodeId) -> String {
    let problem = findings.problem(id).map(|problem| problem.to_string());
    let report = findings.report(id).and(survey.response(id));
    let flags = report.into_iter().flat_map(|report| {
        [
            (report.paused, "paused"),
            (!report.fit, "unfit to lead"),
            (report.witness, "witness"),
        ]
    });
    let is_extra = findings.member(id).is_some_and(|member| member.extra);
    let flags = flags
        .chain([(is_extra, "extra")])
        .filter_map(|(is_set, name)| is_set.then_some(name));
    let notes: Vec<&str> = problem.as_deref().into_iter().chain(flags).collect();
    notes.join(", ")
}
