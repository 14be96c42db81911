//! Encryption and codecs, by number and by the administrator's own `Dial`.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::phone::{Codec, H264, Message};
use fed_tests::{both_hear, eventually};

use super::office::{DEADLINE, Office};

pub(crate) fn phones_that_require_srtp_talk_encrypted(office: &Office<'_>) -> Result<()> {
    for (dialled, host) in [("1012", office.near), ("1012", office.far), ("7safe2", office.far)] {
        let caller = office.baresip("safe1", office.near, ";mediaenc=srtp-mand")?;
        let callee = office.baresip("safe2", host, ";mediaenc=srtp-mand")?;
        caller.dial(dialled)?;
        ensure!(
            caller.hears()?.encrypted && callee.hears()?.encrypted,
            "{dialled} is not encrypted"
        );
    }
    Ok(())
}

pub(crate) fn g722_is_kept(office: &Office<'_>) -> Result<()> {
    for dialled in ["1022", "7wide2"] {
        let caller = office.baresip("wide1", office.near, ";audio_codecs=G722/16000,PCMU")?;
        let callee = office.baresip("wide2", office.far, ";audio_codecs=G722/16000,PCMU")?;
        caller.dial(dialled)?;
        let codecs = [caller.hears()?.codec, callee.hears()?.codec];
        ensure!(codecs == ["G722", "G722"], "{dialled}: {codecs:?}");
    }
    Ok(())
}

pub(crate) fn h264_is_kept(office: &Office<'_>) -> Result<()> {
    for dialled in ["1022", "7wide2"] {
        let (caller, callee) = (
            office.scripted("wide1", office.near)?,
            office.scripted("wide2", office.far)?,
        );
        let (near_video, far_video) = (caller.enable_video()?, callee.enable_video()?);
        for phone in [&caller, &callee] {
            phone.speak(&[Codec::G722, Codec::Ulaw]);
        }
        let mut call = caller.call(office.near.sip(), dialled)?;
        call.wait_answer(DEADLINE)?;
        let incoming = callee.incoming(DEADLINE)?;
        // Payloads arrive unchanged, so the audio is not transcoded between the servers either.
        both_hear(&call, &caller, &incoming, &callee).context(dialled)?;
        near_video.connect((office.near.ip, video_port(call.answer().context("no answer")?)?))?;
        far_video.connect((office.far.ip, video_port(&incoming.invite)?))?;
        video_arrives(&near_video, &far_video).context(dialled)?;
        video_arrives(&far_video, &near_video).context(dialled)?;
    }
    Ok(())
}

fn video_port(message: &Message) -> Result<u16> {
    ensure!(message.body.contains("H264/90000"), "no H.264 in {}", message.body);
    let (_, media) = message.body.split_once("m=video ").context("no video stream")?;
    Ok(media.split(' ').next().unwrap_or_default().parse()?)
}

fn video_arrives(from: &UdpSocket, to: &UdpSocket) -> Result<()> {
    const FRAME: &[u8] = b"\x65one key frame";
    to.set_read_timeout(Some(Duration::from_millis(40)))?;
    let mut sequence = 0_u16;
    eventually(DEADLINE, || {
        sequence += 1;
        let timestamp = (u32::from(sequence) * 3_600).to_be_bytes();
        from.send(
            &[
                &[0x80, 0x80 | H264][..],
                &sequence.to_be_bytes(),
                &timestamp,
                b"ssrc",
                FRAME,
            ]
            .concat(),
        )?;
        let mut packet = [0; 1_500];
        let length = to.recv(&mut packet).context("no video arrives")?;
        ensure!(packet[..length].ends_with(FRAME), "the frame was changed");
        Ok(())
    })
}
