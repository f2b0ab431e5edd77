/**
 * Exposes limits and access options as CONFIG settings. They use Redis's name where one exists, and otherwise OrbitKV's name
 * with dashes (`login-failures-max`).
 *
 * Invariants: a change that would make the limits inconsistent is rejected. No setting reveals a password.
 */

import type { TlsListener } from '@orbitkv/access'
import { accessConfig, textOf } from '@orbitkv/access'
import { type RedisLimits, redisConfig } from '../config.ts'
import { fixed, immutable, type Setting } from '../core/setting.ts'
import type { ServerView } from '../core/view.ts'
import { bufferLimitText, readBufferLimits, readMemory } from '../protocol/limit-texts.ts'

type Change = NonNullable<Setting['change']>

/** The limits that do not get a generated setting name, because they have a Redis name or are fixed at startup. */
const specialLimits = new Set<string>([
  'clientsMax',
  'bulkBytesMax',
  'frameBytesMax',
  'outputBytesMax',
  'outputSoftBytes',
  'outputSoftMs',
  'messageBytesMax',
  'messageSoftBytes',
  'messageSoftMs',
  'idleTimeoutMs',
  'buffersBytesMax',
  'protectedMode',
  'deniedEntriesMax',
])

const maskedPassword = '***'

type Part = Readonly<Record<string, unknown>>

/** Settings whose limits constrain each other. A CONFIG SET of several is validated as a whole. */
const bound: Readonly<Record<string, (text: string, limits: RedisLimits) => Part>> = {
  'proto-max-bulk-len': (text) => ({ bulkBytesMax: readMemory(text) }),
  'client-query-buffer-limit': (text) => ({ frameBytesMax: readMemory(text) }),
  'output-pause-bytes': (text) => ({ outputPauseBytes: text }),
  'client-output-buffer-limit': (text, limits) => {
    const read = readBufferLimits(text, limits)
    return typeof read === 'string' ? {} : read
  },
}

export function limitSettings(server: ServerView, limits: RedisLimits): Record<string, Setting> {
  const { access } = server
  return {
    ...ownNames(limits, redisConfig, (read) => changed(limits, read)),
    ...ownNames(access.limits, accessConfig, (read) =>
      changedIn(access.limits, accessConfig, read, () => access.limitsChanged()),
    ),
    ...accessSettings(server),
    // This setting is read-only, so that a user who may run CONFIG SET cannot enable DEBUG and reach the store through
    // it.
    'debug-command': fixed(() => String(limits.debugCommand)),
    ...tlsSettings(server),
    maxclients: {
      get: () => limits.clientsMax,
      change: changed(limits, (text) => ({ clientsMax: wholeNumber(text) })),
    },
    timeout: {
      get: () => Math.ceil(limits.idleTimeoutMs / 1000),
      change: changed(limits, (text) => ({ idleTimeoutMs: wholeNumber(text) * 1000 })),
    },
    'proto-max-bulk-len': {
      get: () => limits.bulkBytesMax,
      change: changed(limits, (text) => ({ bulkBytesMax: readMemory(text) })),
    },
    'client-query-buffer-limit': {
      get: () => limits.frameBytesMax,
      change: changed(limits, (text) => ({ frameBytesMax: readMemory(text) })),
    },
    'maxmemory-clients': {
      get: () => limits.buffersBytesMax,
      change: (text) => {
        if (/^\d+%$/.test(text) && Number.parseInt(text, 10) > 100)
          return 'percentage argument must be less or equal to 100'
        return readMemory(text) === limits.buffersBytesMax ? () => {} : immutable
      },
    },
    'client-output-buffer-limit': {
      get: () => bufferLimitText(limits),
      change: (text, together) => {
        const read = readBufferLimits(text, limits)
        return typeof read === 'string' ? read : changed(limits, () => read)(text, together)
      },
    },
    'protected-mode': {
      get: () => (limits.protectedMode ? 'yes' : 'no'),
      change: changed(limits, (text) => ({ protectedMode: text })),
    },
  }
}

function accessSettings({ access }: ServerView): Record<string, Setting> {
  const { users, limits } = access
  return {
    requirepass: {
      get: () => (access.isOpenToAll ? '' : maskedPassword),
      change: (text) => () =>
        access.registry.updateHere((draft) => draft.setDefaultPassword(textOf(Buffer.from(text)))),
    },
    aclfile: { get: () => access.file?.path ?? '' },
    'acllog-max-len': {
      get: () => limits.deniedEntriesMax,
      change: changedIn(
        limits,
        accessConfig,
        (text) => ({ deniedEntriesMax: wholeNumber(text) }),
        () => access.limitsChanged(),
      ),
    },
    'acl-pubsub-default': {
      get: () => (users.hasChannelsAtFirst ? 'allchannels' : 'resetchannels'),
      change: (text) => {
        if (text !== 'allchannels' && text !== 'resetchannels') {
          return 'argument(s) must be one of the following: allchannels, resetchannels'
        }
        return () => {
          users.hasChannelsAtFirst = text === 'allchannels'
        }
      },
    },
  }
}

/** The settings of the TLS listener, if there is one. A change reloads the files. */
function tlsSettings(server: ServerView): Record<string, Setting> {
  const { tls } = server
  if (tls === undefined) return { 'tls-port': { get: () => 0 } }
  const names = Object.keys(tls.settings())
  const settings = names.map((name): [string, Setting] => [
    name,
    {
      get: () => tls.settings()[name],
      change: (_, together) => prepareTls(tls, together),
    },
  ])
  return { 'tls-port': { get: () => server.tlsAddress?.port ?? tls.port }, ...Object.fromEntries(settings) }
}

/** Applies all TLS changes together, because a key and its certificate must match. */
function prepareTls(tls: TlsListener, together: ReadonlyMap<string, string>): (() => void) | string {
  const known = tls.settings()
  const changed = [...together].filter(([name]) => name in known)
  try {
    return tls.prepare(Object.fromEntries(changed))
  } catch (error) {
    return `Unable to update TLS configuration: ${(error as Error).message}`
  }
}

interface Table<Values> {
  readonly settings: Readonly<Record<string, unknown>>
  read(raw: Readonly<Record<string, unknown>>): { values: Values; faults: readonly { fault: string }[] }
}

function ownNames<Values extends object>(
  values: Values,
  table: Table<Values>,
  change: (read: (text: string) => Part) => Change,
): Record<string, Setting> {
  const names = Object.keys(table.settings).filter((name) => !specialLimits.has(name))
  const settings = names.map((name): [string, Setting] => [
    name.replace(/[A-Z]/g, (capital) => `-${capital.toLowerCase()}`),
    {
      get: () => String((values as Readonly<Record<string, unknown>>)[name]),
      change: change((text) => ({ [name]: text })),
    },
  ])
  return Object.fromEntries(settings)
}

function changed(limits: RedisLimits, read: (text: string) => Part): Change {
  const beside = (together: ReadonlyMap<string, string>): Part =>
    Object.assign({}, ...[...together].map(([name, text]) => bound[name]?.(text, limits)))
  return changedIn(limits, redisConfig, read, () => {}, beside)
}

/**
 * Builds the `change` function of a setting that is backed by a config table. The new value is validated together with
 * the table's other values. `then` is called after the change is applied.
 */
function changedIn<Values extends object>(
  values: Values,
  table: Table<Values>,
  read: (text: string) => Part,
  then: () => void,
  beside: (together: ReadonlyMap<string, string>) => Part = () => ({}),
): Change {
  return (text, together) => {
    const part = read(text)
    const { values: next, faults } = table.read({ ...values, ...beside(together), ...part })
    const [fault] = faults
    // Convert limit names in the message to snake_case, as they appear in orbit.toml and INFO.
    if (fault !== undefined) return fault.fault.replace(/(?<=[a-z])[A-Z]/g, (capital) => `_${capital.toLowerCase()}`)
    return () => {
      for (const name of Object.keys(part)) Object.assign(values, { [name]: (next as Record<string, unknown>)[name] })
      then()
    }
  }
}

/** Returns NaN for invalid input, which every limit rejects. */
function wholeNumber(text: string): number {
  return /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN
}
