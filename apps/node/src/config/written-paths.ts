/** The settings that name a place where OrbitKV writes, so that a failure there can say which setting to correct. */

import { accessSync, constants, existsSync, readFileSync } from 'node:fs'
import { dirname, resolve, sep } from 'node:path'
import { type ErrorDetails, OrbitError } from '@orbitkv/base'
import { realDisk, resolvePath } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import type { Configuration } from './load.ts'
import { whyUnreadable } from './operator-file.ts'

/** A server first writes to these long after it has started. */
const writtenLater = ['backup.target', 'data_tiering.warm_directory'] as const
const written = ['persistence.mmap.data_dir', 'store.reserve_directory', ...writtenLater] as const
const unwritableCodes = ['disk.read_only', 'disk.not_a_directory']

interface Place {
  readonly setting: string
  readonly path: string
}

const placeOf = (path: string): string => resolvePath(realDisk({ native: false }), path) + sep

/** Adds the setting to the message of an error about its directory. The code stays, because scripts compare it. */
export function withSetting(error: unknown, config: Configuration): unknown {
  const { code, message, details } = Object(error) as { code: string; message: string; details?: ErrorDetails }
  if (!unwritableCodes.includes(code) || typeof details?.path !== 'string') return error
  const failed = placeOf(details.path)
  const places = placesOf(config).sort((a, b) => b.path.length - a.path.length)
  // Creating a directory may fail at one of its parents.
  const place =
    places.find(({ path }) => failed.startsWith(placeOf(path))) ??
    places.find(({ path }) => !existsSync(path) && placeOf(path).startsWith(failed))
  if (place === undefined) return error
  const text =
    details.reason === 'EROFS'
      ? '{path} cannot be read or written (EROFS); make its mount writable (under systemd, with ReadWritePaths=), or correct {setting}'
      : '{message}, or correct {setting}'
  return new OrbitError(code, { retry: 'no', text }, { ...details, message, setting: place.setting }, error)
}

/** The errors that backups and tiering will meet. They do not keep a server from starting. */
export function unwritableSettings(config: Configuration): Error[] {
  return writtenLater.flatMap((setting) => unwritableSetting(setting, String(config.effective(setting).value)))
}

/** Returns one error if the value names a directory that cannot be written or created. */
export function unwritableSetting(setting: string, value: string): Error[] {
  return directoryIn(value).flatMap((path) => {
    let existing = path
    while (!existsSync(existing) && dirname(existing) !== existing) existing = dirname(existing)
    try {
      accessSync(existing + sep, constants.W_OK)
      return []
    } catch (error) {
      return [cliErrors.unwritable_setting({ setting, path, reason: whyUnreadable(error) }, error)]
    }
  })
}

/** `mounts` is the text of /proc/self/mountinfo, in which a mount's source directory precedes its mount point. */
export function privateTmpErrors(config: Configuration, mounts: string = readMounts()): Error[] {
  const points = [...mounts.matchAll(/\/systemd-private-\S+ (\/\S+)/g)].map(([, point]) => point + sep)
  return placesOf(config)
    .filter(({ setting }) => setting !== 'persistence.mmap.data_dir' || config.get('persistence.backend') !== 'memory')
    .filter(({ path }) => points.some((point) => placeOf(path).startsWith(point)))
    .map((place) => cliErrors.private_tmp({ ...place }))
}

function readMounts(): string {
  try {
    return readFileSync('/proc/self/mountinfo', 'utf8')
  } catch {
    return ''
  }
}

function placesOf(config: Configuration): Place[] {
  return written.flatMap((setting) =>
    directoryIn(String(config.effective(setting).value)).map((path) => ({ setting, path })),
  )
}

function directoryIn(value: string): string[] {
  return value === '' || value.includes('://') ? [] : [resolve(value)]
}
