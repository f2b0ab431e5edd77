/** Stores the observations of a run, and reads its journal in format 4, 5 or both. Spec: docs/formats/actors-v5.md */

import { digest } from '../digest.ts'
import type { Observation, RunStart } from '../journal-types.ts'
import { labelOf, type Outcome } from '../protocol.ts'
import { type ActorAddress, sequenceOf } from './keys.ts'
import type { Records, Run, Stored } from './records.ts'

/** Leaves room for a record's header. */
const pageHeaderBytes = 16

export function stepKey(address: ActorAddress, id: string, index: number): Buffer {
  return address.key(`${id}\0`, index)
}

/** The entries whose outcomes the method has not seen. Those that have ended are in the order in which they did. */
export function openOf({ open, stepCount }: Run): readonly number[] {
  return open ?? (stepCount === 0 ? [] : [stepCount - 1])
}

export function outcomeOf({ header: { status, error }, text }: Stored<'steps'>): Outcome | undefined {
  if (status === 'failed') return { error: error! }
  return status === 'done' ? { result: text } : undefined
}

/** Splits observations into texts that each fit a record. */
export function pagesOf(observations: readonly Observation[], valueBytesMax: number): string[] {
  const text = observations.map((one) => `${JSON.stringify(one)},`).join('')
  const pageChars = Math.floor((valueBytesMax - pageHeaderBytes) / 3)
  const pages: string[] = []
  for (let start = 0; start < text.length; start += pages.at(-1)!.length) {
    const splitsPair = text.codePointAt(start + pageChars - 1)! > 0xffff
    pages.push(text.slice(start, start + pageChars - Number(splitsPair)))
  }
  return pages
}

export function readJournal(records: Records, address: ActorAddress, id: string, run: Run): RunStart {
  const range = address.range(`${id}\0`)
  const entries = Array.from(records.range('steps', range), (step) => ({
    kind: step.header.kind,
    name: step.header.name,
    outcome: outcomeOf(step),
  }))
  const text = Array.from(records.range('pages', range), (page) => page.text).join('')
  const later: Observation[] = JSON.parse(`[${text.slice(0, -1)}]`)
  const earlier = entries.length - later.filter(({ kind }) => kind === 'entry').length
  return {
    id,
    version: run.version,
    seed: run.seed ?? digest(`${labelOf(address)} ${id} ${run.sequence} ${run.startedAt}`),
    entries,
    observations: earlier === 0 ? later : [...fromFormat4(records.range('observations', range), earlier), ...later],
    unseen: openOf(run).filter((index) => entries[index].outcome !== undefined),
    format4Count: earlier,
    hasFormerKeys: run.calledAs !== undefined,
    times: run.times ?? [],
    sent: run.sent ?? [],
  }
}

function* fromFormat4(
  stored: Iterable<Stored<'observations'> & { key: Buffer }>,
  count: number,
): Iterable<Observation> {
  const byIndex = new Map(Array.from(stored, (one) => [sequenceOf(one.key), one]))
  let unchanged: Observation | undefined
  let call = 0
  for (let index = 0; index < count; index++) {
    const { header: { version, calls } = { calls: [] }, text = '' } = byIndex.get(index) ?? {}
    if (version === undefined) yield unchanged!
    else {
      yield { kind: 'state', version, text }
      unchanged = { kind: 'state', version, text: '', kept: [text.length, 0] }
    }
    if (index > 0) yield { kind: 'outcome', index: index - 1 }
    for (const { callee, outcome } of calls) {
      yield { kind: 'call', callee }
      yield { kind: 'reply', call: call++, outcome }
    }
    yield { kind: 'entry' }
    yield { kind: 'commit' }
  }
}
