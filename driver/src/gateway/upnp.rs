//! The three calls of a UPnP Internet Gateway Device that map a port (feature `upnp`). All of them block.
//!
//! Only the default gateway is believed and spoken to, whatever addresses its answers name. The crate `igd-next` would do
//! this, but needs either tokio or an HTTP client under the MPL.

use std::{
    net::{Ipv4Addr, SocketAddrV4, UdpSocket},
    time::{Duration, Instant},
};

use mosaik_proto::gateway::{Failure, Mapping, Route};
use roxmltree::{Document, Node, ParsingOptions};

use super::http;

const SSDP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 255, 255, 250), 1900);
/// Time for a search, whose answer a gateway may delay by one second.
const SEARCH: Duration = Duration::from_millis(1_500);
/// Time for a whole operation.
const PATIENCE: Duration = Duration::from_secs(4);
/// Elements and texts of one document. The parser recurses, so this bounds its stack too.
const XML_NODES: u32 = 1_500;
const SERVICES: [&str; 3] = [
    "urn:schemas-upnp-org:service:WANIPConnection:2",
    "urn:schemas-upnp-org:service:WANIPConnection:1",
    "urn:schemas-upnp-org:service:WANPPPConnection:1",
];

/// Adds or renews a mapping. Returns the gateway's outer address.
pub(super) fn add(
    route: Route,
    Mapping { inner, outer, seconds }: Mapping,
) -> Result<Ipv4Addr, Failure> {
    let by = Instant::now() + PATIENCE;
    let (service, outer_ip) = connected(route, by)?;
    let (key, ip, port) = (key(outer.port()), inner.ip(), inner.port());
    let arguments = format!(
        "{key}<NewInternalPort>{port}</NewInternalPort><NewInternalClient>{ip}</NewInternalClient>\
         <NewEnabled>1</NewEnabled><NewPortMappingDescription>mosaik</NewPortMappingDescription>\
         <NewLeaseDuration>{seconds}</NewLeaseDuration>"
    );
    service.call("AddPortMapping", &arguments, by).map(|_| outer_ip)
}

/// Deletes the mapping of an outer port.
pub(super) fn delete(route: Route, port: u16) -> Result<(), Failure> {
    let by = Instant::now() + PATIENCE;
    connected(route, by)?.0.call("DeletePortMapping", &key(port), by).map(drop)
}

/// The arguments that name a mapping.
fn key(port: u16) -> String {
    format!(
        "<NewRemoteHost></NewRemoteHost><NewExternalPort>{port}</NewExternalPort><NewProtocol>UDP</NewProtocol>"
    )
}

/// The gateway's service that has an outer address, and that address. A gateway may list uplinks that are down.
fn connected(route: Route, by: Instant) -> Result<(Service, Ipv4Addr), Failure> {
    let location = search(route).ok_or(Failure::Silent)?;
    let (_, description) =
        http::request(location.host, &format!("GET {} HTTP/1.1", location.path), "", by)?;
    let found = services(&description, &location).into_iter().find_map(|service| {
        let answer = service.call("GetExternalIPAddress", "", by).ok()?;
        let ip: Ipv4Addr = text(parse(&answer)?.root(), "NewExternalIPAddress")?.parse().ok()?;
        (!ip.is_unspecified()).then_some((service, ip))
    });
    found.ok_or(Failure::Unreadable)
}

/// The place of the gateway's description.
fn search(route: Route) -> Option<Url> {
    let socket = UdpSocket::bind((route.local, 0)).ok()?;
    let question = format!(
        "M-SEARCH * HTTP/1.1\r\nHOST: {SSDP}\r\nMAN: \"ssdp:discover\"\r\nMX: 1\r\n\
         ST: urn:schemas-upnp-org:device:InternetGatewayDevice:1\r\n\r\n"
    );
    // Older gateways hear multicast only, and some networks do not carry it.
    for ip in [route.gateway, *SSDP.ip()] {
        _ = socket.send_to(question.as_bytes(), (ip, SSDP.port()));
    }
    let gateway = Url { host: SocketAddrV4::new(route.gateway, 80), path: "/".into() };
    let (by, mut packet) = (Instant::now() + SEARCH, [0; 2_048]);
    loop {
        socket.set_read_timeout(Some(by.checked_duration_since(Instant::now())?)).ok()?;
        let (length, from) = socket.recv_from(&mut packet).ok()?;
        if from.ip() == route.gateway
            && let Some(location) = http::header(&packet[..length], "location")
        {
            return gateway.join(location);
        }
    }
}

/// The services of a description that can map ports.
fn services(description: &str, location: &Url) -> Vec<Service> {
    let Some(document) = parse(description) else { return Vec::new() };
    let base = text(document.root(), "URLBase").and_then(|base| location.join(base));
    let service = |node| {
        let kind = SERVICES.into_iter().find(|kind| text(node, "serviceType") == Some(kind))?;
        Some(Service {
            kind,
            control: base.as_ref().unwrap_or(location).join(text(node, "controlURL")?)?,
        })
    };
    document
        .descendants()
        .filter(|node| node.tag_name().name() == "service")
        .filter_map(service)
        .collect()
}

fn parse(xml: &str) -> Option<Document<'_>> {
    let options = ParsingOptions { nodes_limit: XML_NODES, ..ParsingOptions::default() };
    Document::parse_with_options(xml.trim(), options).ok()
}

/// The text of the first element of this name.
fn text<'a>(within: Node<'a, '_>, name: &str) -> Option<&'a str> {
    within.descendants().find(|node| node.tag_name().name() == name)?.text().map(str::trim)
}

struct Service {
    kind: &'static str,
    control: Url,
}

impl Service {
    fn call(&self, action: &str, arguments: &str, by: Instant) -> Result<String, Failure> {
        let Self { kind, control: Url { host, path } } = self;
        let head = format!(
            "POST {path} HTTP/1.1\r\nContent-Type: text/xml; charset=\"utf-8\"\r\nSOAPAction: \"{kind}#{action}\""
        );
        let body = format!(
            "<?xml version=\"1.0\"?><s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" \
             s:encodingStyle=\"http://schemas.xmlsoap.org/soap/encoding/\"><s:Body>\
             <u:{action} xmlns:u=\"{kind}\">{arguments}</u:{action}></s:Body></s:Envelope>"
        );
        let (status, answer) = http::request(*host, &head, &body, by)?;
        if status == 200 {
            return Ok(answer);
        }
        let code = parse(&answer).and_then(|fault| text(fault.root(), "errorCode")?.parse().ok());
        Err(Failure::Refused(code.unwrap_or(status)))
    }
}

/// A URL at the gateway.
struct Url {
    host: SocketAddrV4,
    path: String,
}

impl Url {
    /// Follows a link. Of an absolute one only port and path count.
    fn join(&self, link: &str) -> Option<Self> {
        let mut host = self.host;
        let path = if let Some(rest) = link.strip_prefix("http://") {
            let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
            host.set_port(
                authority.rsplit_once(':').map_or(Some(80), |(_, port)| port.parse().ok())?,
            );
            format!("/{path}")
        } else if link.starts_with('/') {
            link.to_owned()
        } else {
            format!("{}/{link}", self.path.rsplit_once('/')?.0)
        };
        path.bytes().all(|byte| byte.is_ascii_graphic()).then_some(Self { host, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reach_24_a_description_leads_to_the_gateway_only() {
        let location =
            Url { host: "10.0.0.1:5000".parse().expect("an address"), path: "/a/root.xml".into() };
        let listed = ["/ctl", " ctl\n", "http://10.9.9.9:81/x", "/two\nlines"].map(|url| {
            format!(
                "<service><serviceType>{}</serviceType><controlURL>{url}</controlURL></service>",
                SERVICES[2]
            )
        });
        let found = services(&format!("<root xmlns='urn:x'>{}</root>", listed.concat()), &location);
        let found: Vec<_> =
            found.iter().map(|it| format!("{}{}", it.control.host, it.control.path)).collect();
        assert_eq!(found, ["10.0.0.1:5000/ctl", "10.0.0.1:5000/a/ctl", "10.0.0.1:81/x"]);
        assert!(services(&"<a>".repeat(80_000), &location).is_empty());
    }
}
