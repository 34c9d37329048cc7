//! Proxies that give MinIO the documented behavior of servers that cannot run in a test.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

#[derive(Clone)]
pub(super) struct Request {
    server: SocketAddr,
    method: String,
    target: String,
    /// With names in lower case.
    headers: HashMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    async fn read(client: &mut TcpStream, server: SocketAddr) -> Option<Self> {
        let (mut client, mut head) = (BufReader::new(client), String::new());
        while !head.ends_with("\r\n\r\n") {
            client
                .read_line(&mut head)
                .await
                .ok()
                .filter(|it| *it > 0)?;
        }
        let headers = head.lines().filter_map(|it| it.split_once(": "));
        let headers = HashMap::from_iter(headers.map(|it| (it.0.to_lowercase(), it.1.to_owned())));
        let length = headers.get("content-length");
        let mut body = vec![0; length.map_or(0, |it: &String| it.parse().unwrap())];
        client.read_exact(&mut body).await.ok()?;
        let mut words = head.split(' ').map(str::to_owned);
        let (method, target) = (words.next()?, words.next()?);
        Some(Self {
            server,
            method,
            target,
            headers,
            body,
        })
    }

    /// Returns the response of the server.
    pub(super) async fn forward(&self) -> Vec<u8> {
        let mut head = format!("{} {} HTTP/1.1\r\n", self.method, self.target);
        for (name, value) in &self.headers {
            head += &format!("{name}: {value}\r\n");
        }
        let request = [head.as_bytes(), b"connection: close\r\n\r\n", &self.body].concat();
        let (mut server, mut response) =
            (TcpStream::connect(self.server).await.unwrap(), Vec::new());
        server.write_all(&request).await.unwrap();
        server.read_to_end(&mut response).await.unwrap();
        response
    }
}

fn status(code: u16) -> Vec<u8> {
    format!("HTTP/1.1 {code} Error\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").into()
}

/// Serves one request on each connection, and returns its address.
pub(super) async fn serve<F: Future<Output = Vec<u8>> + Send>(
    server: SocketAddr,
    respond: impl Fn(Request) -> F + Send + Sync + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, respond) = (listener.local_addr().unwrap(), Arc::new(respond));
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let respond = Arc::clone(&respond);
            tokio::spawn(async move {
                if let Some(request) = Request::read(&mut client, server).await {
                    let _ = client.write_all(&respond(request).await).await;
                }
            });
        }
    });
    address
}

/// Fails the first conditional writes of each object: <https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html>.
///
/// A list meets a conflict, and is not written. Any other object is written, but the response is an error.
pub(super) async fn amazon(server: SocketAddr) -> SocketAddr {
    let seen = Mutex::new(HashSet::new());
    serve(server, move |request| {
        let is_first = request.headers.contains_key("if-none-match")
            && seen.lock().unwrap().insert(request.target.clone());
        async move {
            if is_first && request.target.contains("/lists/") {
                return status(409);
            }
            let response = request.forward().await;
            if is_first { status(500) } else { response }
        }
    })
    .await
}

/// Translates Google's XML API: <https://cloud.google.com/storage/docs/xml-api/reference-headers>. Its limit on writes is in
/// <https://cloud.google.com/storage/quotas#objects>.
pub(super) async fn google(server: SocketAddr) -> SocketAddr {
    let written = Mutex::new(HashMap::<String, Instant>::new());
    serve(server, move |mut request| {
        request.headers.remove("authorization");
        if request
            .headers
            .remove("x-goog-if-generation-match")
            .is_some()
        {
            request.headers.insert("if-none-match".into(), "*".into());
        }
        let mut written = written.lock().unwrap();
        written.retain(|_, at| at.elapsed() < Duration::from_secs(1));
        let is_early = request.method == "PUT" && written.contains_key(&request.target);
        if request.method == "PUT" && !is_early {
            written.insert(request.target.clone(), Instant::now());
        }
        async move {
            let look = Request {
                method: "HEAD".into(),
                ..request.clone()
            };
            if is_early {
                status(429)
            } else if request.method == "DELETE"
                && look.forward().await.starts_with(b"HTTP/1.1 404")
            {
                status(404)
            } else {
                request.forward().await
            }
        }
    })
    .await
}
