//! Simulated disks: a machine's devices and their faults.
//!
//! A [`SimDisk`] has a device for each log directory. A process can die in the middle of an
//! operation; a device can be full, refuse a single operation, fail a sync, or die.

mod device;

use std::io::IoSlice;
use std::ops::Range;

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_planted::{Mutation, Planted};

use self::device::Device;
pub use self::device::{Losses, PendingSync};
use crate::memory::{Inode, MemorySlice};
use crate::store::{Entry, SyncOutcome, SyncTarget};
use crate::{LogStore, StoreError};

/// A kind of disk operation during which a process can be killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskOp {
    /// A file is created.
    Create,
    /// A directory is created.
    CreateDirectory,
    /// Bytes are appended.
    Write,
    /// A file or directory is renamed.
    Rename,
    /// A file is cut.
    Truncate,
    /// A file or directory is removed.
    Remove,
    /// A file, or all below a directory, is synced: when that begins, and when it ends.
    Sync,
    /// A directory is synced.
    SyncDirectory,
}

impl DiskOp {
    /// All kinds of operation.
    pub const ALL: [Self; 8] = [
        Self::Create,
        Self::CreateDirectory,
        Self::Write,
        Self::Rename,
        Self::Truncate,
        Self::Remove,
        Self::Sync,
        Self::SyncDirectory,
    ];
}

/// A fault injected into a simulated disk, such as running out of space or a failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The device has space for only this many more bytes.
    Full(u64),
    /// One read fails, after this many successful ones.
    ReadFails(u64),
    /// One write fails, after this many successful ones.
    WriteFails(u64),
    /// One sync fails, and the data that it covered is lost.
    SyncFails,
    /// Every operation fails.
    Dead,
}

/// The simulated storage of one node: a device for each log directory, with injectable faults.
#[derive(Clone, Debug)]
pub struct SimDisk {
    devices: Vec<MountedDevice>,
    planned_kill: PlannedKill,
    planted: Planted,
}

/// A device with its mount point and its current fault.
#[derive(Clone, Debug)]
struct MountedDevice {
    /// The device's mount point.
    path: String,
    device: Device,
    trouble: Option<Trouble>,
    /// The number of operations that the device has failed since its fault was set.
    refusals: u64,
}

/// A planned kill of the process in the middle of a disk operation.
#[derive(Clone, Debug, Default)]
enum PlannedKill {
    #[default]
    None,
    /// The kill is planned for an operation of this kind, after this many more of them.
    Lit(DiskOp, u64),
    /// The kill has happened, and left the disk in this state.
    Blown(Box<SimDisk>),
}

/// A handle to a file on the simulated disk: the index of its device, and its inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskFile {
    device: usize,
    inode: Inode,
}

impl SimDisk {
    /// Creates a disk with one device, which holds this empty, durable directory.
    pub fn with_directory(path: &str) -> Self {
        Self::with_directories(&[path])
    }

    /// Creates a disk with one device for each of these empty, durable directories.
    pub fn with_directories(paths: &[&str]) -> Self {
        let slot = |path: &&str| MountedDevice {
            path: (*path).to_owned(),
            device: Device::with_directory(path),
            trouble: None,
            refusals: 0,
        };
        Self {
            devices: paths.iter().map(slot).collect(),
            planned_kill: PlannedKill::None,
            planted: Planted::default(),
        }
    }

    /// Enables a deliberate bug in the simulated disk, to test that the simulator's checkers detect
    /// it.
    pub fn plant(&mut self, planted: Planted) {
        self.planted = planted;
    }

    /// Returns the number of devices.
    pub fn devices(&self) -> usize {
        self.devices.len()
    }

    /// Returns a copy of the simulated disk with its injected I/O faults and any scheduled crash
    /// removed.
    pub fn untroubled(&self) -> Self {
        let mut disk = self.clone();
        disk.planned_kill = PlannedKill::None;
        for slot in &mut disk.devices {
            slot.trouble = None;
        }
        disk
    }

    /// Copies the simulated disk for inspection, including unsynced writes but no injected faults.
    /// The copy is cheap, since it does not track what is durable.
    pub fn readable(&self) -> Self {
        let copy = |slot: &MountedDevice| MountedDevice {
            path: slot.path.clone(),
            device: slot.device.copy_for_reads(),
            trouble: None,
            refusals: 0,
        };
        Self {
            devices: self.devices.iter().map(copy).collect(),
            planned_kill: PlannedKill::None,
            planted: self.planted,
        }
    }

    /// Injects a fault into a device, or ends its fault with `None`.
    pub fn trouble(&mut self, device: usize, trouble: Option<Trouble>) {
        if let Some(slot) = self.devices.get_mut(device) {
            slot.trouble = trouble;
            slot.refusals = 0;
        }
    }

    /// Returns the number of operations that a device has failed since its fault was set.
    pub fn refusals(&self, device: usize) -> u64 {
        self.devices.get(device).map_or(0, |slot| slot.refusals)
    }

    /// Ends a device's fault and remounts it. Unsynced data may be lost or torn.
    pub fn remount(&mut self, device: usize, rng: &mut Rng) -> Losses {
        self.trouble(device, None);
        self.devices
            .get_mut(device)
            .map(|slot| slot.device.power_loss(rng))
            .unwrap_or_default()
    }

    /// Flips a bit of a file.
    pub fn flip(&mut self, file: &DiskFile, position: u64, bit: u8) {
        if let Some(slot) = self.devices.get_mut(file.device) {
            slot.device.flip(file.inode, position, bit);
        }
    }

    /// Schedules a simulated kill of the process during a disk operation of the kind `op`. The next
    /// `after` such operations still complete.
    pub fn die_at(&mut self, op: DiskOp, after: u64) {
        self.planned_kill = PlannedKill::Lit(op, after);
    }

    /// Cancels the process crash that the simulation scheduled for a later operation on this disk.
    /// Returns whether a crash was still pending.
    pub fn live_on(&mut self) -> bool {
        matches!(std::mem::take(&mut self.planned_kill), PlannedKill::Lit(..))
    }

    /// Counts one disk operation of the kind `op` towards a simulated crash, which is planned for
    /// the nth such operation. On the nth, saves a copy of the disk as the crash would leave it.
    /// `partly` applies the interrupted operation's partial effect to that copy.
    fn advance_planned_kill(&mut self, op: DiskOp, partly: impl FnOnce(&mut Self)) {
        match &mut self.planned_kill {
            PlannedKill::Lit(lit, 0) if *lit == op => {
                self.planned_kill = PlannedKill::None;
                let mut remains = self.clone();
                partly(&mut remains);
                self.planned_kill = PlannedKill::Blown(Box::new(remains));
            }
            PlannedKill::Lit(lit, left) if *lit == op => *left -= 1,
            PlannedKill::None | PlannedKill::Lit(..) | PlannedKill::Blown(_) => {}
        }
    }

    /// Returns the index of the simulated device that holds `path`, or 0 if `path` is under no
    /// mount point.
    fn device_index(&self, path: &str) -> usize {
        let is_in = |slot: &MountedDevice| {
            path.strip_prefix(slot.path.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.devices.iter().position(is_in).unwrap_or(0)
    }

    /// Returns the device at `index`, or an IO error if it is dead.
    fn device(&mut self, index: usize) -> Result<&mut Device, StoreError> {
        let slot = self.devices.get_mut(index).ok_or(StoreError::NotFound)?;
        if slot.trouble == Some(Trouble::Dead) {
            return Err(slot.fail_operation());
        }
        Ok(&mut slot.device)
    }

    /// Returns the device that holds `path`.
    fn device_for_path(&mut self, path: &str) -> Result<&mut Device, StoreError> {
        let index = self.device_index(path);
        self.device(index)
    }

    /// Adds `bytes` to the free space of the device at `index`, if it is simulating a full disk.
    /// Otherwise does nothing.
    fn add_free_space(&mut self, index: usize, bytes: u64) {
        if let Some(MountedDevice {
            trouble: Some(Trouble::Full(room)),
            ..
        }) = self.devices.get_mut(index)
        {
            *room = room.saturating_add(bytes);
        }
    }

    /// Splits the targets into one pending sync for each device.
    fn split(&mut self, targets: &[SyncTarget<Self>]) -> Vec<PendingSync> {
        let mut of: Vec<Vec<SyncTarget<Device>>> = vec![Vec::new(); self.devices.len()];
        for target in targets {
            let (index, target) = match target {
                SyncTarget::File(file) => (file.device, SyncTarget::File(file.inode)),
                SyncTarget::Directory(path) => {
                    (self.device_index(path), SyncTarget::Directory(path.clone()))
                }
                SyncTarget::Tree(path) => (self.device_index(path), SyncTarget::Tree(path.clone())),
            };
            of.get_mut(index)
                .into_iter()
                .for_each(|device_targets| device_targets.push(target.clone()));
        }

        self.devices
            .iter_mut()
            .zip(of)
            .map(|(slot, device_targets)| slot.device.pending(&device_targets))
            .collect()
    }

    /// Completes a sync, so that the changes that it covers survive a power loss. `pending` has one
    /// entry for each device.
    fn make_durable(&mut self, pending: Vec<PendingSync>) {
        for (slot, pending) in self.devices.iter_mut().zip(pending) {
            slot.device.make_durable(pending);
        }
    }
}

impl MountedDevice {
    /// Counts a failed operation and returns its I/O error.
    fn fail_operation(&mut self) -> StoreError {
        self.refusals += 1;
        StoreError::Io("input/output error".to_owned())
    }

    /// Counts down to an injected one-off I/O error, and fails this disk operation if `left` is 0.
    /// `left` is the number of operations that may still succeed. `next` rebuilds the pending fault
    /// with the reduced count.
    fn count_down_fault(
        &mut self,
        left: u64,
        next: impl FnOnce(u64) -> Trouble,
    ) -> Result<(), StoreError> {
        match left.checked_sub(1) {
            Some(left) => {
                self.trouble = Some(next(left));
                Ok(())
            }
            None => {
                self.trouble = None;
                Err(self.fail_operation())
            }
        }
    }

    /// Decides whether a write of this many bytes fails because of the simulated device's injected
    /// fault, such as a full disk.
    fn write(&mut self, bytes: u64) -> Result<(), StoreError> {
        match self.trouble {
            Some(Trouble::Dead) => Err(self.fail_operation()),
            Some(Trouble::WriteFails(left)) => self.count_down_fault(left, Trouble::WriteFails),
            Some(Trouble::Full(room)) => match room.checked_sub(bytes) {
                Some(room) => {
                    self.trouble = Some(Trouble::Full(room));
                    Ok(())
                }
                None => {
                    self.refusals += 1;
                    Err(StoreError::NoSpace)
                }
            },
            _ => Ok(()),
        }
    }
}

/// Syncs and power.
impl SimDisk {
    /// Begins a sync, which covers the bytes written so far.
    pub fn begin_sync(&mut self, targets: &[SyncTarget<Self>]) -> Vec<PendingSync> {
        for (index, target) in targets.iter().enumerate() {
            let op = match target {
                SyncTarget::File(_) | SyncTarget::Tree(_) => DiskOp::Sync,
                SyncTarget::Directory(_) => DiskOp::SyncDirectory,
            };
            // After a kill here, the earlier targets are durable.
            self.advance_planned_kill(op, |remains| {
                let done = remains.split(targets.get(..index).unwrap_or_default());
                remains.make_durable(done);
            });
        }
        self.split(targets)
    }

    /// Completes a simulated disk sync that `begin_sync` started, making its writes durable. The
    /// outcome is a failure if a device involved is dead or has an injected sync fault.
    pub fn synced(&mut self, pending: Vec<PendingSync>) -> SyncOutcome {
        for (op, is_meant) in [
            (DiskOp::Sync, pending.iter().any(PendingSync::has_files)),
            (
                DiskOp::SyncDirectory,
                pending.iter().any(PendingSync::has_directories),
            ),
        ] {
            if is_meant {
                self.advance_planned_kill(op, |remains| remains.make_durable(pending.clone()));
            }
        }

        let mut outcome = SyncOutcome::Done;
        for (slot, pending) in self.devices.iter_mut().zip(pending) {
            let is_meant = pending.has_files() || pending.has_directories();
            let fails = matches!(slot.trouble, Some(Trouble::Dead | Trouble::SyncFails));
            if !is_meant || !fails {
                slot.device.make_durable(pending);
                continue;
            }
            slot.trouble
                .take_if(|trouble| *trouble == Trouble::SyncFails);
            outcome = SyncOutcome::Failed(slot.fail_operation().to_string());
            slot.device.forsake(pending);
        }
        outcome
    }

    /// Simulates a power loss on all devices, discarding a random part of the unsynced data.
    /// Returns the counts of what was lost.
    pub fn power_loss(&mut self, rng: &mut Rng) -> Losses {
        let mut losses = Losses::default();
        for slot in &mut self.devices {
            losses += slot.device.power_loss(rng);
        }
        losses
    }

    /// Takes the copy of the disk that was saved at the moment of an injected process kill. Returns
    /// `None` if no kill has happened.
    pub fn take_remains(&mut self) -> Option<Self> {
        match std::mem::take(&mut self.planned_kill) {
            PlannedKill::Blown(remains) => Some(*remains),
            planned_kill => {
                self.planned_kill = planned_kill;
                None
            }
        }
    }
}

impl LogStore for SimDisk {
    type File = DiskFile;
    type Slice = MemorySlice;

    fn create_dir(&mut self, path: &str) -> Result<(), StoreError> {
        self.advance_planned_kill(DiskOp::CreateDirectory, |_| {});
        self.device_for_path(path)?.create_dir(path)
    }

    fn list(&mut self, path: &str) -> Result<Vec<Entry>, StoreError> {
        self.device_for_path(path)?.list(path)
    }

    fn create(&mut self, path: &str) -> Result<DiskFile, StoreError> {
        self.advance_planned_kill(DiskOp::Create, |_| {});
        let device = self.device_index(path);
        let inode = self.device(device)?.create(path)?;
        Ok(DiskFile { device, inode })
    }

    fn open(&mut self, path: &str) -> Result<DiskFile, StoreError> {
        let device = self.device_index(path);
        let inode = self.device(device)?.open(path)?;
        Ok(DiskFile { device, inode })
    }

    fn len(&mut self, file: &DiskFile) -> Result<u64, StoreError> {
        self.device(file.device)?.len(&file.inode)
    }

    fn append(&mut self, file: &DiskFile, parts: &[IoSlice<'_>]) -> Result<(), StoreError> {
        // A process that is killed in the middle of a write leaves the beginning of it.
        self.advance_planned_kill(DiskOp::Write, |remains| {
            let bytes: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
            let half = bytes.get(..bytes.len() / 2).unwrap_or_default();
            _ = remains
                .device(file.device)
                .and_then(|device| device.append(&file.inode, &[IoSlice::new(half)]));
        });

        let slot = self
            .devices
            .get_mut(file.device)
            .ok_or(StoreError::NotFound)?;
        let written = slot.write(parts.iter().map(|part| part.len() as u64).sum());
        if written == Err(StoreError::NoSpace)
            && self.planted.is(Mutation::ShortWriteKept)
            && let Some(part) = parts.first()
        {
            slot.device.append(
                &file.inode,
                &[IoSlice::new(part.get(..part.len() / 2).unwrap_or_default())],
            )?;
        }
        written?;
        slot.device.append(&file.inode, parts)
    }

    fn write_at(&mut self, file: &DiskFile, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.advance_planned_kill(DiskOp::Write, |remains| {
            _ = remains
                .device(file.device)
                .and_then(|device| device.write_at(&file.inode, at, &bytes[..bytes.len() / 2]));
        });
        let slot = self
            .devices
            .get_mut(file.device)
            .ok_or(StoreError::NotFound)?;
        slot.write((at + bytes.len() as u64).saturating_sub(slot.device.len_of(file.inode)))?;
        slot.device.write_at(&file.inode, at, bytes)
    }

    fn read_at(&mut self, file: &DiskFile, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        let slot = self
            .devices
            .get_mut(file.device)
            .ok_or(StoreError::NotFound)?;
        if let Some(Trouble::ReadFails(left)) = slot.trouble {
            slot.count_down_fault(left, Trouble::ReadFails)?;
        }
        self.device(file.device)?.read_at(&file.inode, at, into)
    }

    fn slice(&mut self, file: &DiskFile, range: Range<u64>) -> Result<MemorySlice, StoreError> {
        self.device(file.device)?.slice(&file.inode, range)
    }

    fn read_slice(&mut self, slice: &MemorySlice) -> Result<Bytes, StoreError> {
        Ok(slice.bytes())
    }

    fn truncate(&mut self, file: &DiskFile, len: u64) -> Result<(), StoreError> {
        self.advance_planned_kill(DiskOp::Truncate, |_| {});
        let device = self.device(file.device)?;
        let before = device.len_of(file.inode);
        device.truncate(&file.inode, len)?;
        self.add_free_space(file.device, before.saturating_sub(len));
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), StoreError> {
        self.advance_planned_kill(DiskOp::Rename, |_| {});
        if self.device_index(from) != self.device_index(to) {
            return Err(StoreError::Io("invalid cross-device link".to_owned()));
        }
        let index = self.device_index(to);
        let device = self.device(index)?;
        let replaced = if from == to { 0 } else { device.len_at(to) };
        device.rename(from, to)?;
        self.add_free_space(index, replaced);
        Ok(())
    }

    fn remove(&mut self, path: &str) -> Result<(), StoreError> {
        self.advance_planned_kill(DiskOp::Remove, |_| {});
        let index = self.device_index(path);
        let device = self.device(index)?;
        let bytes = device.len_at(path);
        device.remove(path)?;
        self.add_free_space(index, bytes);
        Ok(())
    }
}
