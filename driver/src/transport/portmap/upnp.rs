//! A blocking UPnP Internet Gateway Device client that adds and deletes port mappings (feature
//! `upnp`).
//!
//! It only talks to the default gateway, whatever addresses the responses contain. The `igd-next`
//! crate is not used because it needs either tokio or an MPL-licensed HTTP client.

use std::{
    net::{Ipv4Addr, SocketAddrV4, UdpSocket},
    time::{Duration, Instant},
};

use mosaik_proto::internal::gateway::{Failure, Mapping, Route};
use roxmltree::{Document, Node, ParsingOptions};

use super::http;

const SSDP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 255, 255, 250), 1900);
/// The timeout of an SSDP search. A gateway may delay its response by one second.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The timeout of a whole operation.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of nodes in an XML document. The parser is recursive, so this also bounds its
/// stack.
const XML_NODES: u32 = 1_500;
const SERVICES: [&str; 3] = [
    "urn:schemas-upnp-org:service:WANIPConnection:2",
    "urn:schemas-upnp-org:service:WANIPConnection:1",
    "urn:schemas-upnp-org:service:WANPPPConnection:1",
];

/// Adds or renews a mapping. Returns the gateway's external address.
pub(super) fn add(
    route: Route,
    Mapping { inner, outer, seconds }: Mapping,
) -> Result<Ipv4Addr, Failure> {
    let by = Instant::now() + OPERATION_TIMEOUT;
    let (service, outer_ip) = connected(route, by)?;
    let (key, ip, port) = (key(outer.port()), inner.ip(), inner.port());
    let arguments = format!(
        "{key}<NewInternalPort>{port}</NewInternalPort><NewInternalClient>{ip}</NewInternalClient>\
         <NewEnabled>1</NewEnabled><NewPortMappingDescription>mosaik</NewPortMappingDescription>\
         <NewLeaseDuration>{seconds}</NewLeaseDuration>"
    );
    service.call("AddPortMapping", &arguments, by).map(|_| outer_ip)
}

/// Deletes the mapping of an external port.
pub(super) fn delete(route: Route, port: u16) -> Result<(), Failure> {
    let by = Instant::now() + OPERATION_TIMEOUT;
    connected(route, by)?.0.call("DeletePortMapping", &key(port), by).map(drop)
}

/// Returns the SOAP arguments that identify a mapping.
fn key(port: u16) -> String {
    format!(
        "<NewRemoteHost></NewRemoteHost><NewExternalPort>{port}</NewExternalPort><NewProtocol>UDP</NewProtocol>"
    )
}

/// Finds a service of the gateway that has an external address, and returns both. A gateway may
/// also list uplinks that are down.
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

/// Returns the URL of the gateway's device description, found by SSDP.
fn search(route: Route) -> Option<Url> {
    let socket = UdpSocket::bind((route.local, 0)).ok()?;
    let question = format!(
        "M-SEARCH * HTTP/1.1\r\nHOST: {SSDP}\r\nMAN: \"ssdp:discover\"\r\nMX: 1\r\n\
         ST: urn:schemas-upnp-org:device:InternetGatewayDevice:1\r\n\r\n"
    );
    // Send by unicast and multicast: older gateways only listen for multicast, and some networks
    // drop it.
    for ip in [route.gateway, *SSDP.ip()] {
        _ = socket.send_to(question.as_bytes(), (ip, SSDP.port()));
    }
    let gateway = Url { host: SocketAddrV4::new(route.gateway, 80), path: "/".into() };
    let (by, mut packet) = (Instant::now() + SEARCH_TIMEOUT, [0; 2_048]);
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

/// Returns the services in a device description that can map ports.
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

/// Returns the text of the first element with this name.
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

/// An HTTP URL on the gateway.
struct Url {
    host: SocketAddrV4,
    path: String,
}

impl Url {
    /// Resolves a link relative to this URL. The host of an absolute link is ignored.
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
    fn reach_24_control_urls_always_point_to_the_gateway() {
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
