//! Sample replies about time, notifications, dynamic DNS and backups.

use proto::ops::{
    BackupReply, DownloadBackupRequest, RemoteServer, RemoteServersReply, ShowBackupRequest,
    ShowDynamicDnsRequest, ShowNotificationsRequest, ShowTimeRequest, TestNotificationsRequest,
};

use super::{MockHandlers, NOW_MS};

pub(super) fn add_handlers(calls: &mut MockHandlers) {
    calls.register(|_: ShowTimeRequest, _| {
        Ok(one(
            "198.51.100.123",
            "selected",
            "stratum 2, offset +0.112 ms",
            None,
        ))
    });
    calls.register(|_: ShowNotificationsRequest, _| {
        Ok(one(
            "webhook chat",
            "failed",
            "2 queued",
            Some("HTTP status 502 Bad Gateway"),
        ))
    });
    calls.register(|_: TestNotificationsRequest, _| Ok(one("mail noc", "ok", "", None)));
    calls.register(|_: ShowDynamicDnsRequest, _| {
        Ok(one("office.example.net", "ok", "203.0.113.1", None))
    });
    calls.register(|_: ShowBackupRequest, _| {
        Ok(one(
            "sftp nas",
            "pending",
            "west-20270101T000000Z-r4.backup.age",
            None,
        ))
    });
    calls.register(|_: DownloadBackupRequest, _| Ok(BackupReply::default()));
}

fn one(name: &str, state: &str, detail: &str, error: Option<&str>) -> RemoteServersReply {
    RemoteServersReply {
        servers: vec![RemoteServer {
            name: name.to_owned(),
            state: state.to_owned(),
            last_success_unix_ms: Some(NOW_MS - 60_000),
            detail: detail.to_owned(),
            error: error.map(str::to_owned),
        }],
        ..RemoteServersReply::default()
    }
}
