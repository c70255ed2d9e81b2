//! The password with which nodes without certificates authenticate each other.
//!
//! ```text
//! dialler                                acceptor
//!   HELLO, a nonce                   ──►
//!                                    ◄──  HELLO, a nonce
//!   the dialler's HMAC of the nonces ──►
//!                                    ◄──  the acceptor's HMAC of the nonces
//! ```
//!
//! The dialler proves itself first, so a stranger who connects receives nothing against which to test guesses. The rest of the
//! connection is neither encrypted nor signed, which is why such a node listens for other nodes only on loopback.

use std::io;
use std::net::IpAddr;
use std::num::NonZeroU32;

use ring::{hmac, pbkdf2};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::certificate::random_bytes;
use crate::{NODE_NAME, Throttle};

/// It begins no TLS handshake, HTTP/2 preface or plain stream.
pub(crate) const HELLO: u8 = 0xc7;

/// As many as a SCRAM verifier of the same password has.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("it is not zero");
const SALT: &[u8] = b"cairn node password";

const DIALLER: &[u8] = b"dialler";
const ACCEPTOR: &[u8] = b"acceptor";

type Nonce = [u8; 32];

/// The key that is derived from the password.
#[derive(Clone, Debug)]
pub struct NodePassword(hmac::Key);

impl NodePassword {
    pub fn new(password: &[u8]) -> NodePassword {
        let mut key = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, SALT, password, &mut key);
        NodePassword(hmac::Key::new(hmac::HMAC_SHA256, &key))
    }

    /// A password that no other node has.
    pub fn random() -> NodePassword {
        NodePassword::new(&random_bytes::<32>())
    }

    pub(crate) async fn dial(&self, socket: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
        let own = send_nonce(socket).await?;
        let nonces = [own, receive_nonce(socket).await?];
        self.send_proof(socket, DIALLER, &nonces).await?;
        if self.receive_proof(socket, ACCEPTOR, &nonces).await? { Ok(()) } else { Err(wrong_password()) }
    }

    pub(crate) async fn accept(
        &self,
        socket: &mut (impl AsyncRead + AsyncWrite + Unpin),
        from: Option<IpAddr>,
        throttle: &Throttle,
    ) -> io::Result<()> {
        let theirs = receive_nonce(socket).await?;
        let nonces = [theirs, send_nonce(socket).await?];
        let is_valid = self.receive_proof(socket, DIALLER, &nonces).await?;
        throttle.delay(from, NODE_NAME, is_valid).await;
        if is_valid { self.send_proof(socket, ACCEPTOR, &nonces).await } else { Err(wrong_password()) }
    }

    async fn send_proof(
        &self,
        socket: &mut (impl AsyncWrite + Unpin),
        side: &[u8],
        nonces: &[Nonce; 2],
    ) -> io::Result<()> {
        let proof = hmac::sign(&self.0, &[side, nonces.as_flattened()].concat());
        socket.write_all(proof.as_ref()).await?;
        socket.flush().await
    }

    async fn receive_proof(
        &self,
        socket: &mut (impl AsyncRead + Unpin),
        side: &[u8],
        nonces: &[Nonce; 2],
    ) -> io::Result<bool> {
        let mut proof = [0; 32];
        socket.read_exact(&mut proof).await?;
        Ok(hmac::verify(&self.0, &[side, nonces.as_flattened()].concat(), &proof).is_ok())
    }
}

async fn send_nonce(socket: &mut (impl AsyncWrite + Unpin)) -> io::Result<Nonce> {
    let nonce: Nonce = random_bytes();
    socket.write_all(&[&[HELLO], &nonce[..]].concat()).await?;
    socket.flush().await?;
    Ok(nonce)
}

async fn receive_nonce(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Nonce> {
    if socket.read_u8().await? != HELLO {
        return Err(io::Error::other("the peer was started without POSTGRES_PASSWORD"));
    }
    let mut nonce = [0; 32];
    socket.read_exact(&mut nonce).await?;
    Ok(nonce)
}

fn wrong_password() -> io::Error {
    io::Error::other("the peer has another POSTGRES_PASSWORD")
}
