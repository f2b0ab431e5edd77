/**
 * Finds the lines that `orbit config show` of releases up to 0.7.0 wrote for defaults, where such a line acts differently
 * from no line. These lines keep their effect. Later releases mark a default so that it counts as unset.
 */

import type { ValueOf } from './keys.ts'
import type { ConfigNote, EffectiveValue } from './load.ts'

/** The keys, when their line matters, and what it does then. start-check.ts finds those that differ from the stored ones. */
const differences: readonly (readonly [RegExp, (valueOf: ValueOf, path: string) => boolean, string])[] = [
  [
    /^store\.index_bytes_max$/,
    (valueOf) => ['mmap', 'memory'].includes(valueOf('persistence.backend')),
    'turns off the limit that refuses new keys before memory runs out',
  ],
  [
    /^persistence\.(lsm_tree|rocksdb)\.data_dir$/,
    (valueOf, path) => path.includes(valueOf('persistence.backend')),
    'overrides persistence.mmap.data_dir',
  ],
  [
    /^monitoring\.metrics_endpoint$/,
    (valueOf) => valueOf('monitoring.enabled'),
    'fails the start if the address is taken',
  ],
  [
    /^store\.(segment|zero_ahead)_bytes$/,
    (valueOf) => valueOf('etcd.port') >= 0,
    'gives the etcd shard larger segments, which take more memory',
  ],
  [
    /^backup\.bytes_per_second$/,
    (valueOf) => valueOf('backup.target') !== '',
    'also slows `orbit backup` of a directory',
  ],
]

export function generatedNotes(values: ReadonlyMap<string, EffectiveValue>): ConfigNote[] {
  const valueOf = ((path: string) => values.get(path)?.value) as ValueOf
  return [...values].flatMap(([path, { key, value, origin }]) => {
    if (!origin.isShownDefault || value !== key.setting.default) return []
    const [, , effect] = differences.find(([keys, matters]) => keys.test(path) && matters(valueOf, path)) ?? []
    if (effect === undefined) return []
    const note = `an earlier \`orbit config show\` wrote this line as a default, but it ${effect}`
    return { key: path, origin, note, remedy: 'delete the line, or only its comment if you want that' }
  })
}

/** One warning for all the keys that have the same effect. */
export function generatedWarnings(values: ReadonlyMap<string, EffectiveValue>): string[] {
  const groups = Map.groupBy(generatedNotes(values), ({ note, remedy }) => `${note}; ${remedy}`)
  return Array.from(groups, ([text, notes]) => `${notes.map(({ key }) => key).join(', ')}: ${text}`)
}
