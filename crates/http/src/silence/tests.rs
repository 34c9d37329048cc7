use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const BYTES: usize = 32 << 20;
/// Longer than the rule needs for any verdict.
const LONG: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, PartialEq)]
enum Server {
    /// Answers probes at once, and other requests after a long time.
    Working,
    /// Never reads.
    Frozen,
    /// Answers no probe. Reads an upload for a long time.
    Congested,
    /// Answers no probe, and sends half of a response.
    Interrupted,
}

async fn answer(server: Server, stream: TcpStream) -> std::io::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while server != Server::Frozen && !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let mut response = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 4\r\n\r\ndone";
    match (server, head.contains("/livez")) {
        (Server::Working, true) => {}
        (Server::Working, false) => sleep(LONG).await,
        (Server::Frozen, _) | (_, true) => pending().await,
        (Server::Congested, false) => {
            for _ in 0..64 {
                stream.read_exact(&mut vec![0; BYTES / 64]).await?;
                sleep(LONG / 64).await;
            }
        }
        (Server::Interrupted, false) => response = &response[..response.len() - 2],
    }
    stream.write_all(response.as_bytes()).await?;
    pending().await
}

async fn start(servers: [Server; 2]) -> Arc<[String]> {
    let mut urls = Vec::new();
    for server in servers {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        urls.push(format!("http://{}", listener.local_addr().unwrap()));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(server, stream));
            }
        });
    }
    urls.into()
}

/// Sends a request to the first server. Returns the body, or `None` after an error, and the next choice.
async fn ask(servers: [Server; 2], bytes: usize, limit: Duration) -> (Option<String>, usize) {
    let (urls, silences) = (start(servers).await, Silences::default());
    let client = crate::build::<reqwest::Error>(|| Ok(crate::client_builder())).unwrap();
    let request = client.put(format!("{}/work", urls[0])).body(vec![0; bytes]);
    let text = match silences.watch(&urls, 0).within(limit).send(request).await {
        Ok(response) => {
            assert_eq!(response.url().path(), "/work");
            assert_eq!(response.content_length(), Some(4));
            response.text().await.ok()
        }
        Err(_) => None,
    };
    (text, silences.order(&urls, 0)[0])
}

#[tokio::test]
async fn silent_server_is_left_in_each_phase_of_a_request() {
    let left = |server, bytes| ask([server, Server::Working], bytes, 30 * LONG);
    let results = tokio::join!(
        left(Server::Frozen, 0),
        left(Server::Frozen, BYTES),
        left(Server::Interrupted, 0)
    );
    assert_eq!(results, ((None, 1), (None, 1), (None, 1)));
}

#[tokio::test]
async fn long_poll_and_slow_upload_are_not_given_up() {
    let stays = |server, bytes| ask([server, Server::Working], bytes, 30 * LONG);
    let (poll, upload) = tokio::join!(stays(Server::Working, 0), stays(Server::Congested, BYTES));
    assert_eq!(poll, (Some("done".to_owned()), 0));
    assert_eq!(upload, poll);
}

#[tokio::test]
async fn no_server_is_silent_while_no_other_one_answers() {
    assert_eq!(ask([Server::Frozen; 2], 0, LONG).await, (None, 0));
}
