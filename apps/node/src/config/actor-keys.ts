/** The `[actors]` section of the configuration. */

import { type ActorsConfig, actorsConfig } from '@orbitkv/actors/config'
import { bytes, count, flag, GiB, snakeCase, text } from '@orbitkv/base'
import { configKey, keysOf } from './key.ts'
import type { ValueOf } from './keys.ts'

const pathOf = (name: string): string => `actors.${snakeCase(name)}`

export const actorKeys = [
  configKey(
    'actors.module',
    text({ default: '', why: 'file that exports the actor definitions to host; empty: none' }),
  ),
  configKey('actors.watch', flag({ default: false, why: 'reload the module when one of its files changes' })),
  configKey(
    'actors.heap_max',
    bytes({
      default: 0,
      min: 0,
      max: 1024 * GiB,
      why: 'JavaScript heap of each process that runs actor code; 0: a quarter of the memory, at most 4 GiB',
    }),
  ),
  configKey(
    'actors.processes_max',
    count({
      default: 4,
      min: 1,
      max: 64,
      why: 'maximum processes for actor code per worker; extra ones start only while the others are blocked',
    }),
  ),
  configKey(
    'actors.inspect_port',
    count({
      default: 0,
      min: 0,
      max: 65_000,
      why: 'loopback port of a debugger for actor code, plus one for each further worker; it suspends deadlines; 0: none',
    }),
  ),
  ...keysOf('actors.', actorsConfig.settings),
]

export function actorSettings(valueOf: ValueOf): ActorsConfig {
  const names = Object.keys(actorsConfig.settings)
  return actorsConfig.parse(Object.fromEntries(names.map((name) => [name, valueOf(pathOf(name))])))
}
