//! Creates the files of a log, or repairs them after a crash.

use std::io;

use raft_core::Membership;

use super::read_log::ReadLog;
use crate::files::segments::{self, SegmentFiles};
use crate::files::{Dir, disk_record, founding, log_end, own, snapshots};
use crate::log::DiskLog;
use crate::member::settings::Settings;

pub(crate) enum UnopenedLog {
    /// With the initial members, unless the node joins.
    New(SegmentFiles, Option<Membership>),
    Read(Box<ReadLog>),
}

impl UnopenedLog {
    pub(crate) fn open(
        self,
        dir: &dyn Dir,
        settings: &Settings,
    ) -> io::Result<DiskLog<SegmentFiles>> {
        for folder in [segments::FOLDER, snapshots::FOLDER] {
            dir.create_folder(folder)?;
            let names = own::paths(dir, "", folder)?;
            for name in names.iter().filter(|name| name.ends_with(".tmp")) {
                dir.remove(name)?;
            }
            // The last process may have been killed before it did this.
            dir.sync(folder)?;
        }
        // A copy of the directory may still be in the cache. The segments were synced when they
        // were read.
        for file in own::paths(dir, "", snapshots::FOLDER)?
            .into_iter()
            .chain([founding::NAME, log_end::NAME, disk_record::NAME].map(str::to_owned))
            .filter_map(|name| dir.open(&name).ok())
        {
            file.sync()?;
        }
        dir.sync("")?;
        let id = settings.config.id();
        let mut log = match self {
            UnopenedLog::New(files, initial_members) => {
                DiskLog::create(files, &settings.cluster, id, initial_members.as_ref())?
            }
            UnopenedLog::Read(log) => log.repair(id)?,
        };
        log.files_mut().zero_up_to(settings.limits.segment());
        Ok(log.with_segments_of(settings.limits.segment()))
    }
}
