//! Real RTP: a socket that sends 50 packets a second and counts, by speaker, what it hears. What was converted on its way has lost its speaker.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;

use super::prompt::Prompts;
use super::sdp::TELEPHONE_EVENT;
use super::tone::Tones;
use super::{Codec, Inner, Phone, Tone};
use crate::eventually;

const PACKET: Duration = Duration::from_millis(20);
/// Bytes before the payload.
const HEADER: usize = 12;
/// The keys, in the order of their event codes.
const KEYS: &str = "0123456789*#";
/// A key press lasts this many packets, and so does the pause after it.
const KEY_PACKETS: u16 = 6;

/// DTMF packets waiting to be sent.
type KeyPackets = VecDeque<Option<(u8, u16)>>;
/// Keys, each with the timestamp of its packets.
type Presses = Vec<([u8; 4], char)>;

/// One side of a conversation. Every packet it sends is filled with its `voice`, so that the other side can tell whom it hears.
#[derive(Debug)]
pub struct Rtp {
    socket: Arc<UdpSocket>,
    voice: u8,
    is_muted: bool,
    tone: Option<Tone>,
    tones: Arc<Mutex<Tones>>,
    is_held: Arc<AtomicBool>,
    remote: Arc<Mutex<Option<(SocketAddr, Codec)>>>,
    heard: Arc<[AtomicU64; 256]>,
    prompts: Arc<Mutex<Prompts>>,
    /// For each of the next packets: an event code and the packet's position in the key press, or `None` for voice.
    keys: Arc<Mutex<KeyPackets>>,
    received_keys: Arc<Mutex<Presses>>,
    /// The next sequence number. It starts at random (RFC 3550).
    sequence: Arc<AtomicU16>,
    sent: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
}

impl Rtp {
    /// Opens the socket inside the phone's namespace; nothing is sent before [`Rtp::talk_to`].
    pub(super) fn open(phone: &Inner) -> Result<Self> {
        let ip = phone.wire.local().ip();
        let socket = phone
            .namespace
            .enter(move || UdpSocket::bind((ip, 0)))?
            .context("RTP socket")?;
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        let rtp = Self {
            socket: Arc::new(socket),
            voice: phone.voice.sample(),
            is_muted: phone.is_muted.load(Ordering::Relaxed),
            tone: *phone.tone.lock(),
            tones: Arc::default(),
            is_held: Arc::default(),
            remote: Arc::default(),
            heard: Arc::new(std::array::from_fn(|_| AtomicU64::new(0))),
            prompts: Arc::default(),
            keys: Arc::default(),
            received_keys: Arc::default(),
            sequence: Arc::new(AtomicU16::new(RandomState::new().hash_one(0) as u16)),
            sent: Arc::default(),
            stop: Arc::default(),
        };
        rtp.listen();
        Ok(rtp)
    }

    /// The port to offer in SDP.
    pub fn port(&self) -> Result<u16> {
        Ok(self.socket.local_addr()?.port())
    }

    /// Starts speaking to `remote`, or turns to it when already speaking. Nothing where it is muted.
    pub fn talk_to(&self, remote: SocketAddr, codec: Codec) {
        if self.is_muted {
            return;
        }
        if self.remote.lock().replace((remote, codec)).is_some() {
            return;
        }
        let (socket, remote, sent, stop, voice) = (
            self.socket.clone(),
            self.remote.clone(),
            self.sent.clone(),
            self.stop.clone(),
            self.voice,
        );
        let (keys, sequence) = (self.keys.clone(), self.sequence.clone());
        let (tone, is_held) = (self.tone, self.is_held.clone());
        thread::spawn(move || {
            let mut encoded = None;
            let mut packet = [voice; HEADER + 160];
            packet[0] = 0x80;
            packet[8..12].copy_from_slice(&u32::from_be_bytes([voice, 1, 2, 3]).to_be_bytes());
            let mut timestamp = 0u32;
            while !stop.load(Ordering::Relaxed) {
                let to = remote
                    .lock()
                    .filter(|_| tone.is_none() || !is_held.load(Ordering::Relaxed));
                let number = sequence.fetch_add(to.is_some().into(), Ordering::Relaxed);
                packet[2..4].copy_from_slice(&number.to_be_bytes());
                packet[4..8].copy_from_slice(&timestamp.to_be_bytes());
                let key = keys.lock().pop_front().flatten();
                if let (Some((to, _)), Some((code, position))) = (to, key) {
                    let _ = socket.send_to(&telephone_event(&packet[..HEADER], timestamp, code, position), to);
                } else if let Some((to, codec)) = to {
                    packet[1] = codec.payload_type();
                    if let Some(tone) = tone.filter(|_| encoded.replace(codec) != Some(codec)) {
                        packet[HEADER..].copy_from_slice(&tone.frame(codec));
                    }
                    if socket.send_to(&packet[..HEADER + codec.payload()], to).is_ok() {
                        sent.fetch_add(1, Ordering::Relaxed);
                    }
                }
                timestamp = timestamp.wrapping_add(160);
                thread::sleep(PACKET);
            }
        });
    }

    /// Sends further packets to the discard port. Asterisk reuses the port of an ended call, and with symmetric RTP
    /// they would attract the next call's audio.
    pub(super) fn end(&self) {
        if let (Some((to, _)), Ok(own)) = (self.remote.lock().as_mut(), self.socket.local_addr()) {
            *to = SocketAddr::new(own.ip(), 9);
        }
    }

    pub(super) fn is_held(&self) -> bool {
        self.is_held.load(Ordering::Relaxed)
    }

    pub(super) fn set_held(&self, is_held: bool) {
        self.is_held.store(is_held, Ordering::Relaxed);
    }

    /// The tones that it hears now. Needs [`Phone::send_tone`].
    pub fn tones(&self) -> BTreeSet<Tone> {
        self.tones.lock().current()
    }

    /// The keys that it has received.
    pub fn keys(&self) -> String {
        self.received_keys.lock().iter().map(|(_, key)| key).collect()
    }

    /// The next sequence number.
    pub fn sequence(&self) -> u16 {
        self.sequence.load(Ordering::Relaxed)
    }

    /// Makes the sequence numbers step back, as those of a phone that restarts its stream may.
    pub fn step_back(&self, packets: u16) {
        self.sequence.fetch_sub(packets, Ordering::Relaxed);
    }

    /// Presses keys and returns when they are sent. Needs [`Phone::enable_keypad`].
    ///
    /// # Errors
    /// If there is no such key, or the phone sends no media.
    pub fn press(&self, keys: &str) -> Result<()> {
        for key in keys.chars() {
            let code = u8::try_from(KEYS.find(key).context("no such key")?)?;
            let packets = (0..2 * KEY_PACKETS).map(|position| (position < KEY_PACKETS).then_some((code, position)));
            self.keys.lock().extend(packets);
        }
        eventually(Duration::from_secs(30), || {
            ensure!(self.keys.lock().is_empty(), "the phone sends no media");
            Ok(())
        })
    }

    /// Waits for 20 more packets of a phone's voice, live or recorded.
    ///
    /// # Errors
    /// If they do not arrive in time.
    pub fn wait_voice(&self, speaker: &Phone, timeout: Duration) -> Result<()> {
        self.wait_samples(speaker, &[speaker.voice()], timeout)
    }

    /// As [`Rtp::wait_voice`], for a voice that Asterisk has converted between the two laws of G.711.
    ///
    /// # Errors
    /// If it does not arrive in time.
    pub fn wait_converted(&self, speaker: &Phone, (from, to): (Codec, Codec), timeout: Duration) -> Result<()> {
        let level = from
            .level(speaker.voice())
            .context("the speaker's codec is not G.711")?;
        let is_near = |sample: &u8| {
            to.level(*sample)
                .is_some_and(|heard| (heard - level).abs() <= level.abs() / 14)
        };
        self.wait_samples(speaker, &(0..=u8::MAX).filter(is_near).collect::<Vec<_>>(), timeout)
    }

    fn wait_samples(&self, speaker: &Phone, samples: &[u8], timeout: Duration) -> Result<()> {
        let heard = || samples.iter().map(|sample| self.heard_from(*sample)).sum::<u64>();
        let before = heard();
        eventually(timeout, || {
            let packets = heard() - before;
            ensure!(
                packets >= 20,
                "heard {packets} packets of {}, and {:?}",
                speaker.id(),
                self.prompts()
            );
            Ok(())
        })
    }

    /// Waits for a labelled prompt that follows the one last waited for.
    ///
    /// # Errors
    /// If it is not played in time.
    pub fn wait_prompt(&self, name: &str, timeout: Duration) -> Result<()> {
        eventually(timeout, || self.prompts.lock().advance_to(name))
    }

    /// The labelled prompts heard so far (see [`crate::lab::Setup::labelled`]).
    pub fn prompts(&self) -> Vec<String> {
        self.prompts.lock().names.clone()
    }

    /// Packets heard so far from the phone with that voice.
    pub fn heard_from(&self, voice: u8) -> u64 {
        self.heard[usize::from(voice)].load(Ordering::Relaxed)
    }

    /// Packets heard so far from anyone.
    pub fn heard(&self) -> u64 {
        self.heard.iter().map(|n| n.load(Ordering::Relaxed)).sum()
    }

    /// Packets sent so far.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    fn listen(&self) {
        let (socket, heard, stop) = (self.socket.clone(), self.heard.clone(), self.stop.clone());
        let (prompts, tones) = (self.prompts.clone(), self.tone.map(|_| self.tones.clone()));
        let keys = self.received_keys.clone();
        thread::spawn(move || {
            let mut packet = [0u8; 2048];
            while !stop.load(Ordering::Relaxed) {
                let Ok((length, _)) = socket.recv_from(&mut packet) else {
                    continue;
                };
                if packet[1] & 0x7f == TELEPHONE_EVENT
                    && let Some(key) = KEYS.chars().nth(packet[HEADER].into())
                {
                    let (press, mut keys) = (([packet[4], packet[5], packet[6], packet[7]], key), keys.lock());
                    if !keys.contains(&press) {
                        keys.push(press);
                    }
                }
                // The middle of the payload: what the speaker filled it with. RTCP and comfort noise are not speech.
                if let Some(codec) = Codec::of(packet[1] & 0x7f)
                    && length == HEADER + codec.payload()
                {
                    prompts.lock().receive(&packet[HEADER..length]);
                    if let Some(tones) = &tones {
                        tones.lock().receive(codec, &packet[HEADER..length]);
                    }
                    let middle = packet[HEADER + codec.payload() / 2];
                    heard[usize::from(middle)].fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
}

/// The packet at `position` of a key press. All of them carry the timestamp of the first.
fn telephone_event(header: &[u8], timestamp: u32, code: u8, position: u16) -> Vec<u8> {
    let mut packet = header.to_vec();
    packet[1] = TELEPHONE_EVENT | if position == 0 { 0x80 } else { 0 };
    packet[4..8].copy_from_slice(&timestamp.wrapping_sub(u32::from(position) * 160).to_be_bytes());
    let end = if position + 1 == KEY_PACKETS { 0x80 } else { 0 };
    packet.extend([code, end | 0x0a]);
    packet.extend(((position + 1) * 160).to_be_bytes());
    packet
}

impl Drop for Rtp {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}
