/**
 * File locking without the native addon. Each holder creates an entry, an empty file whose name identifies the holder:
 * `<path>.held-<pid>-<start>-<boot>-<pid namespace>-<thread>-<count>-<kernel thread>`.
 *
 * Node has no lock that the kernel releases, so an entry can outlive its holder. With one shared file, two processes
 * that found it stale would race to replace it. Instead a contender:
 *  1. creates its own entry, then lists the others, so that of two contenders at least one sees the other;
 *  2. removes the entries of holders that have provably ended;
 *  3. withdraws if an entry remains, or if /proc/locks shows the kernel lock of a holder with the addon.
 *
 * A holder in another PID namespace, or on a system without /proc, may be impossible to verify. It keeps the lock until
 * `orbit unlock`. These locks do not work on a directory shared between machines.
 */

import fs from 'node:fs'
import { hostname } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { threadId } from 'node:worker_threads'
import { OrbitError } from '@orbitkv/base'
import type { DiskLock } from './disk.ts'
import { isErrno, systemCall } from './disk-failure.ts'
import { diskErrors } from './errors.ts'

interface Holder {
  readonly pid: number
  /** The process's start time in clock ticks since boot; 0 if unknown. */
  readonly start: string
  /** A prefix of the boot id; 0 if unknown. */
  readonly boot: string
  /** The PID namespace; 0 on systems without namespaces. */
  readonly pids: string
  /** The kernel's id of the thread; 0 if unknown. */
  readonly task: string
}

let entriesCreated = 0

/** Takes the lock or throws `disk.locked`. System errors pass through. */
export function takeEntry(path: string): DiskLock {
  const { pid, start, boot, pids, task } = thisProcess()
  const own = `${prefixOf(path)}${pid}-${start}-${boot}-${pids}-${threadId}-${++entriesCreated}-${task}`
  const entry = join(dirname(path), own)
  const release = (): void => fs.rmSync(entry, { force: true })
  try {
    fs.writeFileSync(entry, '', { flag: 'wx' })
  } catch (error) {
    // A second copy of this module in the same thread holds the lock.
    throw isErrno(error, 'EEXIST') ? diskErrors.locked({ path }) : error
  }
  try {
    if (isLockedByKernel(path)) throw diskErrors.locked({ path })
    refuseIfHeld(path, own)
  } catch (error) {
    release()
    throw error
  }
  return { release }
}

/** Removes the entries of ended holders, and throws `disk.locked` if one other than `own` remains. */
export function refuseIfHeld(path: string, own?: string): void {
  for (const { name, holder } of entriesOf(path)) {
    if (name === own) continue
    const state = stateOf(holder)
    if (state === 'running') throw diskErrors.locked({ path })
    if (state === 'unverified') throw unverifiedHolder(path, holder)
    fs.rmSync(join(dirname(path), name), { force: true })
  }
}

/**
 * Builds the error for a holder whose state cannot be checked. It keeps the code `disk.locked`, which callers match on.
 */
function unverifiedHolder(path: string, { pid }: Holder): OrbitError {
  const text =
    '{path} is held by process {pid}, which cannot be checked from here (it may be in another container); ' +
    'if it has stopped, run: orbit unlock --data {directory}'
  return new OrbitError(
    'disk.locked',
    { retry: 'later', text },
    { path, pid, directory: dirname(path), unverified: true },
  )
}

/** Whether a holder may still be running. Writes nothing. */
export function hasHolder(path: string): boolean {
  return entriesOf(path).some(({ holder }) => stateOf(holder) !== 'ended')
}

/**
 * Removes the entries of these locks once an operator has confirmed that their holders have stopped, and returns the
 * entries' paths. Throws `disk.locked`, with nothing removed, if any holder is known to be running.
 */
export function removeUnverifiedLocks(paths: readonly string[]): string[] {
  return systemCall('unlocking', paths[0] ?? '', () => {
    const files = paths.flatMap((path) => {
      const entries = entriesOf(path)
      const isRunning = isLockedByKernel(path) || entries.some(({ holder }) => stateOf(holder) === 'running')
      if (isRunning) throw diskErrors.locked({ path })
      return entries.map(({ name }) => join(dirname(path), name))
    })
    for (const file of files) fs.rmSync(file, { force: true })
    return files
  })
}

/** Returns the directory that is locked along with this file, if any (see `Disk.lock`). */
export function lockedDirectory(path: string): string | undefined {
  return basename(path) === 'lock' ? dirname(path) : undefined
}

function entriesOf(path: string): { name: string; holder: Holder }[] {
  const prefix = prefixOf(path)
  const entries: { name: string; holder: Holder }[] = []
  for (const name of fs.readdirSync(dirname(path))) {
    if (!name.startsWith(prefix)) continue
    const [pid, start, boot, pids, , , task = '0'] = name.slice(prefix.length).split('-')
    if (pid === undefined || start === undefined || boot === undefined || pids === undefined) continue
    entries.push({ name, holder: { pid: Number(pid), start, boot, pids, task } })
  }
  return entries
}

function prefixOf(path: string): string {
  return `${basename(path)}.held-`
}

function thisProcess(): Holder {
  return {
    pid: process.pid,
    start: startOf(process.pid) ?? '0',
    boot: bootId(),
    pids: pidNamespace(),
    task: linkedNumber('/proc/thread-self'),
  }
}

function stateOf(holder: Holder): 'running' | 'ended' | 'unverified' {
  if (holder.boot !== bootId()) return 'ended'
  if (holder.pids !== pidNamespace()) return 'unverified'
  try {
    process.kill(holder.pid, 0)
  } catch (error) {
    // Any other error means that the process exists but belongs to another user.
    if (isErrno(error, 'ESRCH')) return 'ended'
  }
  const start = startOf(holder.pid)
  if (start === undefined) return 'unverified'
  if (start !== holder.start) return 'ended'
  return holder.task === '0' || fs.existsSync(`/proc/${holder.pid}/task/${holder.task}`) ? 'running' : 'ended'
}

/** A process's start time; `ended` for a zombie; undefined if unknown. */
function startOf(pid: number): string | undefined {
  const stat = readIfExists(`/proc/${pid}/stat`)
  if (stat === undefined) return undefined
  // The command name, in parentheses, may contain spaces and parentheses. The state follows it; starttime is field 22.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  if (fields[0] === 'Z' || fields[0] === 'X') return 'ended'
  return fields[19]
}

/**
 * Names a directory on this machine until the machine restarts. A copy has another name, even on a clone of the disk. Whoever
 * holds the directory's lock therefore knows that any other process which gave this name has ended.
 */
export function placeOf(directory: string): string {
  const { dev, ino } = systemCall('stat', directory, () => fs.statSync(directory, { bigint: true }))
  return `${bootId() === '0' ? hostname() : bootId()}-${dev}-${ino}`
}

function bootId(): string {
  return readIfExists('/proc/sys/kernel/random/boot_id')?.slice(0, 8) ?? '0'
}

function pidNamespace(): string {
  return linkedNumber('/proc/self/ns/pid')
}

/** The last number in the target of a link; 0 if there is no such link. */
function linkedNumber(link: string): string {
  try {
    return fs.readlinkSync(link).match(/\d+/g)?.at(-1) ?? '0'
  } catch (error) {
    if (isErrno(error, 'ENOENT') || isErrno(error, 'EACCES')) return '0'
    throw error
  }
}

export function isLockedByKernel(path: string): boolean {
  const locks = readIfExists('/proc/locks')
  if (locks === undefined) return false
  const directory = lockedDirectory(path)
  return isListed(locks, path) || (directory !== undefined && isListed(locks, directory))
}

function isListed(locks: string, path: string): boolean {
  const status = fs.statSync(path, { throwIfNoEntry: false })
  if (status === undefined) return false
  const { dev, ino } = status
  // Decode glibc's device number, and format it as /proc/locks does: hexadecimal with at least two digits.
  const major = (dev >>> 8) & 0xfff
  const minor = (dev & 0xff) | ((dev >>> 12) & 0xfff00)
  const device = `${major.toString(16).padStart(2, '0')}:${minor.toString(16).padStart(2, '0')}`
  return locks.split('\n').some((line) => line.includes('OFDLCK') && line.includes(` ${device}:${ino} `))
}

function readIfExists(path: string): string | undefined {
  try {
    return fs.readFileSync(path, 'latin1')
  } catch (error) {
    if (isErrno(error, 'ENOENT') || isErrno(error, 'EACCES') || isErrno(error, 'ESRCH')) return undefined
    throw error
  }
}
