/** The `[actors]` section of the configuration, and the flag of `orbit serve`. */

import { type ActorsConfig, actorsConfig } from '@orbitkv/actors/config'
import { snakeCase, text } from '@orbitkv/base'
import type { Flag } from '../args/command.ts'
import { type ConfigKey, configKey } from '../config/key.ts'

const pathOf = (name: string): string => `actors.${snakeCase(name)}`

export const actorKeys: readonly ConfigKey[] = [
  configKey(
    'actors.module',
    text({ default: '', why: 'file that exports the actor definitions to host; empty: none' }),
  ),
  ...Object.entries(actorsConfig.settings).map(([name, setting]) => configKey(pathOf(name), setting)),
]

export const actorsFlag: Flag = {
  name: 'actors',
  kind: 'text',
  value: 'FILE',
  configKey: 'actors.module',
  completes: 'file',
  help: 'Host the actors that this TypeScript or JavaScript module exports. Call them through --http-port.',
}

export function actorSettings(valueOf: (path: string) => unknown): ActorsConfig {
  const names = Object.keys(actorsConfig.settings)
  return actorsConfig.parse(Object.fromEntries(names.map((name) => [name, valueOf(pathOf(name))])))
}
