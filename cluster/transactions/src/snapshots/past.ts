/**
 * Finds the last whole state at or before a past time, from what the shards' histories record. It delays no write.
 *
 * A list of revisions is whole if it meets two kinds of need:
 * 1. The recorded dependencies, as in ../cut.ts. An applied part needs its decision, and a decision its prepared parts.
 * 2. A decision needs each of its parts to be applied. A restore can do without that, because it applies them itself.
 *
 * A shard with an unmet need goes back to the revision before that need, which may leave needs of other shards unmet.
 */

import { OrbitError } from '@orbitkv/base'
import type { Router, SlotMap } from '@orbitkv/routing'
import { askAll, type Trace } from './messages.ts'

/** How far each round looks back. The first reads no log, and suffices unless a transaction was under way. */
const spansMs = [0, 100, 2000]

type Revisions = ReadonlyMap<number, number>

/** From `revision` on, `shard` needs another shard to have reached `needed`. */
interface Need {
  readonly shard: number
  readonly revision: number
  readonly needed: number
}

/** `revisions` are those of all shards at `time`. Resolves to undefined if it finds no whole state within `withinMs`. */
export async function wholeStateBefore(
  router: Router,
  { map, time, revisions }: { readonly map: SlotMap; readonly time: number; readonly revisions: Revisions },
  withinMs: number,
): Promise<Revisions | undefined> {
  const { clock } = router
  const deadlineMs = clock.monotonic() + withinMs
  const pastTime = Math.min(time, clock.now())
  try {
    for (const spanMs of spansMs) {
      const leftMs = Math.ceil(deadlineMs - clock.monotonic())
      if (leftMs <= 0) break
      const since = Math.floor(pastTime - spanMs)
      const traces = await askAll<Trace>(router, map, leftMs, (shard) => ({
        kind: 'trace',
        since,
        revision: revisions.get(shard)!,
      }))
      const whole = lastWholeState(revisions, new Map(map.shards.map((shard, i) => [shard, traces[i]])))
      if (whole !== undefined) return whole
    }
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
  }
  return undefined
}

/** The highest whole revisions at or below `wanted`, or undefined if one of them would lie before its shard's trace. */
function lastWholeState(wanted: Revisions, traces: ReadonlyMap<number, Trace>): Revisions | undefined {
  const state = new Map(wanted)
  const needsByShard = needsOn(traces)
  const unchecked = new Set(state.keys())
  for (const other of unchecked) {
    unchecked.delete(other)
    const needs = needsByShard.get(other) ?? []
    for (let need = needs.at(-1); need !== undefined && need.needed > state.get(other)!; need = needs.at(-1)) {
      needs.pop()
      const { shard, revision } = need
      if (revision > state.get(shard)!) continue
      if (revision <= traces.get(shard)!.from) return undefined
      state.set(shard, revision - 1)
      unchecked.add(shard)
    }
  }
  return state
}

/** For each shard, what the others need of it, in ascending order. */
function needsOn(traces: ReadonlyMap<number, Trace>): Map<number, Need[]> {
  const needs = new Map(Array.from(traces.keys(), (shard): [number, Need[]] => [shard, []]))
  const endsOfParts = new Map(Array.from(traces, ([shard, { parts }]) => [shard, new Map(parts)]))
  for (const [shard, { dependencies, decisions }] of traces) {
    for (const [revision, other, needed] of dependencies) needs.get(other)?.push({ shard, revision, needed })
    for (const [revision, id, participants] of decisions) {
      for (const other of participants) {
        // A part that its trace lacks was applied before the trace, or is prepared after it, which breaks a dependency.
        needs.get(other)?.push({ shard, revision, needed: endsOfParts.get(other)?.get(id) ?? 0 })
      }
    }
  }
  for (const list of needs.values()) list.sort((a, b) => a.needed - b.needed)
  return needs
}
