libfuzzer_sys::fuzz_target!(|steps: Vec<(u8, u8, u8, u16)>| {
    let mut hall = Hall::default();
    let mut time = Duration::ZERO;
    for (index, (kind, seat, token, millis)) in (1..).zip(steps) {
        let seat = u64::from(seat % 8);
        let token = u64::from(token % 8);
        let command = match kind % 3 {
            0 => Command::Hold { seat, token },
            1 => Command::Confirm { token },
            _ => Command::Expire,
        };
        time += Duration::from_millis(millis.into());
        hall.apply(command, &At::new(index, time));
        let seats = BTreeSet::from_iter(&hall.booked);
        assert_eq!(seats.len(), hall.booked.len(), "a seat is booked twice");
    }
});
