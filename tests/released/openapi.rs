//! `openapi MOSAIK` saves the description that `MOSAIK http` gives of a service as `openapi.json`.

mod json_service;
mod timeout;

use std::{
    env,
    error::Error,
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
};

use timeout::TIMEOUT;

type Failure = Box<dyn Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let cli = env::args().nth(1).ok_or("usage: openapi MOSAIK")?;
    let service = json_service::start().await?;
    let mut server = Command::new(cli)
        .args(["http", "--listen", "0", "--token-file", "token"])
        .args(["--network", json_service::NETWORK])
        .args(["--bootstrap", &service.local().addr().to_string()])
        .args(["--timeout", &format!("{}s", TIMEOUT.as_secs())])
        .env("XDG_STATE_HOME", env::current_dir()?)
        .stdout(Stdio::piped())
        .spawn()?;
    let description = fetch(&mut server);
    server.kill()?;
    server.wait()?;
    Ok(fs::write("openapi.json", description?)?)
}

fn fetch(server: &mut Child) -> Result<String, Failure> {
    let mut line = String::new();
    BufReader::new(server.stdout.as_mut().ok_or("no output")?).read_line(&mut line)?;
    let (_, address) = line.trim().split_once("http://").ok_or("the server did not start")?;
    let token = fs::read_to_string("token")?;
    let mut stream = TcpStream::connect(address)?;
    write!(stream, "GET /openapi.json HTTP/1.0\r\nAuthorization: Bearer {}\r\n\r\n", token.trim())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.contains(" 200 OK") => Ok(body.into()),
        _ => Err(response.into()),
    }
}
