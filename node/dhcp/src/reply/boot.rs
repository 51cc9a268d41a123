//! The network boot fields of a reply: the next server, and the boot file for the client's firmware.

use config::valid::{BootClientType, DhcpOptions};
use wire::dhcp::{Message, option};

/// The vendor class by which UEFI HTTP boot clients and their servers recognize each other.
const HTTP_BOOT_CLASS: &[u8] = b"HTTPClient";

/// Sets `siaddr` and `file`. A client that requests option 67 also gets the file name there.
pub(super) fn add_boot_fields(reply: &mut Message, request: &Message, options: &DhcpOptions) {
    if let Some(address) = options.next_server {
        reply.siaddr = address;
    }
    let user_class = request.get(option::USER_CLASS);
    let is_ipxe = matches!(user_class, Some(b"iPXE" | b"\x04iPXE"));
    let kinds = is_ipxe.then_some(BootClientType::Ipxe).into_iter();
    let mut kinds = kinds.chain(architectures(request).into_iter().filter_map(firmware));
    let specific = kinds.find_map(|it| options.boot_file_by_client_type.get(&it));
    let Some(file) = specific.or(options.boot_file.as_ref()) else {
        return;
    };
    for (field, byte) in reply.file.iter_mut().zip(file.bytes()) {
        *field = byte;
    }
    let requested = request.get(option::PARAMETER_LIST);
    if requested.is_some_and(|codes| codes.contains(&option::BOOT_FILE)) {
        // Some firmware reads this option up to a zero byte, whatever its length.
        reply.set_option(option::BOOT_FILE, [file.as_bytes(), &[0]].concat());
    }
    let vendor_class = request.get(option::VENDOR_CLASS);
    if vendor_class.is_some_and(|it| it.starts_with(HTTP_BOOT_CLASS)) {
        reply.set_option(option::VENDOR_CLASS, HTTP_BOOT_CLASS);
    }
}

/// The client's architecture types from option 93 (RFC 4578), or else from a vendor class such as
/// `PXEClient:Arch:00007:UNDI:003016`.
fn architectures(request: &Message) -> Vec<u16> {
    if let Some(value) = request.get(option::CLIENT_ARCHITECTURE) {
        let (types, _) = value.as_chunks::<2>();
        return types.iter().copied().map(u16::from_be_bytes).collect();
    }
    let class = String::from_utf8_lossy(request.get(option::VENDOR_CLASS).unwrap_or_default());
    let digits = class.split(':').skip_while(|it| *it != "Arch").nth(1);
    digits.and_then(|it| it.parse().ok()).into_iter().collect()
}

/// The firmware of an architecture type in the IANA registry.
const fn firmware(architecture: u16) -> Option<BootClientType> {
    match architecture {
        0 => Some(BootClientType::Bios),
        6 => Some(BootClientType::UefiX86),
        // RFC 4578 gave x86-64 the number 9, but most firmware sends 7.
        7 | 9 => Some(BootClientType::UefiX64),
        11 => Some(BootClientType::UefiArm64),
        16 => Some(BootClientType::UefiX64Http),
        19 => Some(BootClientType::UefiArm64Http),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use types::MacAddr;
    use wire::dhcp::MessageType;

    use super::*;

    type SentOptions<'a> = &'a [(u8, &'a [u8])];

    fn reply_to(sent: SentOptions<'_>) -> Message {
        let files = [
            (BootClientType::Bios, "bios.0"),
            (BootClientType::UefiX64, "x64.efi"),
            (BootClientType::UefiX64Http, "http://192.0.2.9/x64.efi"),
            (BootClientType::Ipxe, "menu.ipxe"),
        ];
        let options = DhcpOptions {
            next_server: Some([192, 0, 2, 9].into()),
            boot_file: Some("default".to_owned()),
            boot_file_by_client_type: files.map(|(kind, file)| (kind, file.to_owned())).into(),
            ..DhcpOptions::default()
        };
        let [mut request, mut reply] = [MessageType::DISCOVER, MessageType::OFFER]
            .map(|kind| Message::new(kind, 1, MacAddr([2; 6])));
        for (code, value) in sent {
            request.set_option(*code, *value);
        }
        add_boot_fields(&mut reply, &request, &options);
        reply
    }

    #[test]
    fn boot_file_follows_the_user_class_and_then_the_architecture() {
        let cases: [(SentOptions<'_>, &str); 9] = [
            (&[], "default"),
            (&[(93, &[0, 0])], "bios.0"),
            (&[(93, &[0, 7])], "x64.efi"),
            (&[(93, &[0, 11, 0, 9])], "x64.efi"),
            (&[(93, &[0, 11])], "default"),
            (&[(93, &[7])], "default"),
            (&[(60, b"PXEClient:Arch:00007:UNDI:003016")], "x64.efi"),
            (&[(60, b"PXEClient:Arch:99999")], "default"),
            (&[(77, b"iPXE"), (93, &[0, 0])], "menu.ipxe"),
        ];
        for (sent, expected) in cases {
            let reply = reply_to(sent);
            let file = reply.file.split(|it| *it == 0).next().unwrap();
            assert_eq!(file, expected.as_bytes(), "{sent:?}");
            assert_eq!(reply.siaddr.octets(), [192, 0, 2, 9]);
            assert!(reply.options.keys().eq(&[option::MESSAGE_TYPE]));
        }
    }

    #[test]
    fn http_boot_client_gets_its_vendor_class_and_the_requested_option() {
        let reply = reply_to(&[(60, b"HTTPClient:Arch:00016"), (55, &[67])]);
        assert_eq!(reply.get(60).unwrap(), b"HTTPClient");
        assert_eq!(reply.get(67).unwrap(), b"http://192.0.2.9/x64.efi\0");
    }
}
