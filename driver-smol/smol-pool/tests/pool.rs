//! Tests sockets and tasks on the pool. There is only one test, because a process has only one
//! pool.

use std::{future::poll_fn, io::Read as _, net::UdpSocket, sync::mpsc};

use mosaik_driver::quic::udp::{Readiness as _, Received};
use mosaik_smol_pool::{executor, register};
use mosaik_testkit::timeout;

#[test]
fn no_packet_and_no_task_is_missed_also_while_a_task_blocks() {
    let bind = || UdpSocket::bind("127.0.0.1:0").unwrap();
    let (near, far) = (bind(), bind());
    near.connect(far.local_addr().unwrap()).unwrap();
    far.set_nonblocking(true).unwrap();
    let far = register(far).unwrap();
    let (tell, told) = mpsc::channel();
    let arrived = tell.clone();
    let _reader = executor().spawn(async move {
        far.writable().await.unwrap();
        let read =
            || (&*far.socket()).read(&mut [0]).map(|count| Received { count, emptied: false });
        while poll_fn(|cx| far.poll_read(cx, read)).await.is_ok() {
            arrived.send("packet").unwrap();
        }
    });
    let take_turns = |turns| {
        for _ in 0..turns {
            (0..2).for_each(|_| assert_eq!(near.send(&[1]).unwrap(), 1));
            (0..2).for_each(|_| assert_eq!(told.recv_timeout(timeout()), Ok("packet")));
            let tell = tell.clone();
            executor().spawn(async move { tell.send("task").unwrap() }).detach();
            assert_eq!(told.recv_timeout(timeout()), Ok("task"));
        }
    };
    for _ in 0..3 {
        take_turns(1_000);
        let ((_release, released), tell) = (mpsc::channel::<()>(), tell.clone());
        executor().spawn(async move { (tell.send("blocks"), released.recv()) }).detach();
        assert_eq!(told.recv_timeout(timeout()), Ok("blocks"));
        take_turns(100);
    }
}
