/** Prints a configuration without its secrets. */

import { valueWithoutSecrets } from '@orbitkv/base'
import { stringify } from 'smol-toml'
import type { ConfigKey } from './key.ts'
import { type Configuration, type EffectiveValue, unsetMark } from './load.ts'

const header = [
  `# A line below a comment that ends with "${unsetMark}" sets nothing until you change its value.`,
  '# To set that very value, delete the comment.',
].join('\n')

/** The supported keys as commented TOML, which loads as the same configuration, with the same keys unset. `comments` adds a line to some keys. */
export function configToml(config: Configuration, comments: ReadonlyMap<string, string> = new Map()): string {
  const sections = new Map<string, EffectiveValue[]>()
  for (const value of config.values.values()) {
    if (value.key.later !== undefined) continue
    const section = sectionOf(value.key)
    sections.set(section, [...(sections.get(section) ?? []), value])
  }
  const blocks = [...sections].map(([section, values]) => {
    const lines = values.flatMap((value) => [
      ...(comments.has(value.key.path) ? [`# ${comments.get(value.key.path)}`] : []),
      `# ${value.key.setting.why} ${originText(value)}`,
      tomlLine(value),
    ])
    return [`[${section}]`, ...lines].join('\n')
  })
  return `${[header, ...blocks].join('\n\n')}\n`
}

function originText({ origin }: EffectiveValue): string {
  return origin.kind === 'default' ? unsetMark : `(${origin.label})`
}

function sectionOf(key: ConfigKey): string {
  return key.path.slice(0, key.path.lastIndexOf('.'))
}

function tomlLine({ key, value }: EffectiveValue): string {
  // Emit a comment for a secret, so that the output never sets a masked value.
  const hasSecret = key.isSecret ? value !== '' : valueWithoutSecrets(String(value)) !== String(value)
  if (hasSecret) return `# ${key.path.slice(key.path.lastIndexOf('.') + 1)} is set, and not shown`
  // Always include the unit, because some durations read a bare number as seconds.
  const shown = key.setting.kind === 'duration' ? `${value}ms` : value
  return stringify({ [key.path.slice(key.path.lastIndexOf('.') + 1)]: shown }).trim()
}
