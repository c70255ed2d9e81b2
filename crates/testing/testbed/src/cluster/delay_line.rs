//! Delays the packets that leave this network namespace for some peers. Unlike netem, it works on every kernel with TUN.
//!
//! Routes lead the packets into a TUN device. They are read there, held, and sent through a raw socket, which is bound to
//! `eth0` and so bypasses those routes. The kernel removes the device and the routes when the process ends.

use std::fs::File;
use std::io::Read;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

use crate::error::{Context, Result};
use crate::system::{checked, job};

/// It prints this once packets are delayed.
pub const READY: &str = "ready";

const DEVICE: &str = "delay0";
const WIRE: &str = "eth0";

pub fn run(delay: Duration, peers: &[Ipv4Addr]) -> Result<()> {
    let mut tun = open_tun().context("cannot create a TUN device")?;
    let wire = open_raw_socket().context("cannot open a raw socket")?;
    // Responses arrive on a different device than the route to their sender uses.
    for device in ["all", WIRE] {
        std::fs::write(format!("/proc/sys/net/ipv4/conf/{device}/rp_filter"), "0")?;
    }
    job::run(&mut job::command(&format!("ip link set {DEVICE} txqueuelen 10000 up")))?;
    for peer in peers {
        job::run(&mut job::command(&format!("ip route add {peer}/32 dev {DEVICE}")))?;
    }
    println!("{READY}");

    let (hold, held) = mpsc::channel::<(Instant, Ipv4Addr, Vec<u8>)>();
    std::thread::spawn(move || {
        for (due, destination, packet) in held {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            let _lost_as_on_any_wire = wire.send_to(&packet, (destination, 0));
        }
    });
    let mut buffer = vec![0; 1 << 16];
    loop {
        let length = tun.read(&mut buffer)?;
        if let Some(destination) = destination_of(&buffer[..length]) {
            hold.send((Instant::now() + delay, destination, buffer[..length].to_vec())).expect("the sender never ends");
        }
    }
}

/// `None` unless it is an IPv4 packet.
fn destination_of(packet: &[u8]) -> Option<Ipv4Addr> {
    let address: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    (packet[0] >> 4 == 4).then(|| address.into())
}

fn open_tun() -> std::io::Result<File> {
    let tun = File::options().read(true).write(true).open("/dev/net/tun")?;
    // SAFETY: an `ifreq` is plain data, for which zeros are valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name.iter_mut().zip(DEVICE.bytes()).for_each(|(slot, byte)| *slot = byte as libc::c_char);
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: the request is a valid `ifreq`.
    checked(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETIFF, &raw mut request) })?;
    Ok(tun)
}

/// It sends whole IP packets. `UdpSocket` only lends its `send_to`.
fn open_raw_socket() -> std::io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::RAW, Some(libc::IPPROTO_RAW.into()))?;
    socket.bind_device(Some(WIRE.as_bytes()))?;
    Ok(socket.into())
}
