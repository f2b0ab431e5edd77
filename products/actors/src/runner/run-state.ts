/** Records the changes to a stored run's state, and repeats them in a replay. */

import { assert } from '@orbitkv/base'
import { decodeStored, encodeResult, encodeStored } from '../api/codec.ts'
import type { StoredState } from '../code.ts'
import type { Edit, EditsObservation, GivenObservation, Link, StateObservation } from '../journal-types.ts'
import { applyEdit, editsOf, valueAt } from './edits.ts'
import { GivenObjects } from './given-objects.ts'
import { HeldState, lineageOf, type Snapshot, snapshotOf, unmoved } from './held-state.ts'
import { warnOfLostChange } from './lost-variables.ts'
import type { Hint } from './matching.ts'
import { contentsOf, isPart, partsOf, setContents } from './parts.ts'
import type { RunningSteps } from './running-steps.ts'
import type { RunnerTurn } from './turn.ts'

export class RunState {
  readonly held: HeldState
  readonly given = new GivenObjects()
  /** The number of outcomes that the method has seen. */
  shownCount = 0
  readonly #turn: RunnerTurn
  /** The last recorded state. `#by` says whether the method or its steps have changed it since. */
  #snapshot: Snapshot | undefined
  #by: EditsObservation['by'] = 'method'
  /** Whether the last recorded state has yet to commit. */
  #isAhead = false
  /** In a replay: a copy of the last recorded state, once one is needed, and the edits that it lacks. */
  #copy: unknown
  #edits: Edit[] = []
  /** By entry: the parts of its result that its step has added to the state, by their numbers in the result. */
  readonly #links = new Map<number, Map<number, object>>()
  /** Whether the parts of the replayed state have their recorded numbers, which a migration may change. */
  #hasRecordedParts = true

  constructor(turn: RunnerTurn) {
    this.#turn = turn
    this.held = new HeldState(turn, turn.start.run !== undefined)
  }

  /** Call it when steps go on from a committed state. */
  beforeSteps(): void {
    this.#snapshot ??= snapshotOf(this.#turn.state)
    this.#by = 'steps'
    this.given.watch(this.#snapshot.parts)
  }

  /** Call it when the method goes on. */
  beforeMethod(): void {
    this.#by = 'method'
    this.#checkGiven([])
  }

  /** Records the method's changes if steps go on before those commit. */
  recordEarly(): void {
    const { isStateChanged, loaded, stateText } = this.#turn
    this.record(isStateChanged, [], { ...loaded, text: stateText })
    this.#isAhead = isStateChanged
    this.beforeSteps()
  }

  /** Records the state that the run is committing. */
  record(isChanged: boolean, ended: RunningSteps['ended'], loaded: StoredState = this.#turn.loaded): void {
    const { recording, state } = this.#turn
    isChanged ||= this.#isAhead
    this.#isAhead = false
    const snapshot = this.#snapshot
    const by = this.#by
    const parts = partsOf(state)
    assert(by === 'method' || snapshot !== undefined, 'steps go on from a committed state')
    this.#checkGiven([...parts, ...ended.flatMap((end) => end.parts)])
    if (!isChanged && (snapshot === undefined || parts.every((part, index) => part === snapshot.parts[index]))) return
    const edits = snapshot && recording.base?.version === loaded.version ? editsOf(snapshot, state) : undefined
    if (edits !== undefined) recording.add({ kind: 'edits', edits, by })
    else recording.addState(loaded, by === 'method' ? unmoved(parts.length) : lineageOf(snapshot!, parts))
    if (by === 'steps') for (const given of this.given.find(parts, snapshot!.parts)) recording.add(given)
    this.held.adopt(loaded.text)
    this.#snapshot = snapshotOf(this.#turn.state)
    if (ended.every(({ parts }) => parts.length === 0)) return
    const added = new Map(parts.map((part, index) => [part, index]))
    for (const part of snapshot?.parts ?? []) added.delete(part)
    for (const { step, parts } of ended) {
      const { index } = step
      const links = parts.flatMap((part, number): Link[] => (added.has(part) ? [[number, added.get(part)!]] : []))
      if (links.length === 0) continue
      recording.add({ kind: 'links', index, links })
      this.link(index, links)
    }
  }

  /** Shows the run a state that it has not made itself. */
  follow(stored: StoredState | undefined): void {
    const turn = this.#turn
    const { version, text } = this.#edits.length === 0 ? turn.loaded : turn.load(this.#edited())
    const { base } = turn.recording
    if (!turn.hasState(turn.load(stored).text)) this.held.follow(turn.loaded.text, this.#hint)
    if (turn.complete(turn.state, stored)) this.held.follow(turn.loaded.text, this.#hint)
    const { loaded } = turn
    if (loaded.text !== text || base?.version !== version) turn.recording.addState(loaded)
    this.#snapshot = snapshotOf(turn.state)
    this.#hasRecordedParts = true
  }

  replay(observation: StateObservation): void {
    const turn = this.#turn
    const { lineage } = observation
    const text = this.#load(turn.recording.restore(observation))
    this.#copy = undefined
    this.#edits = []
    const isInPlace = lineage === undefined || lineage.spans.at(0)?.[2] === lineage.count
    if (isInPlace && turn.hasState(text)) this.held.adopt(text)
    else if (lineage !== undefined && this.#hasRecordedParts) this.held.replay(text, lineage)
    else this.held.follow(text, this.#hint)
  }

  /** The method has made its own edits again, unless it depends on something that is not recorded. */
  replayEdits({ edits, by }: EditsObservation): void {
    const { state, recording, loaded } = this.#turn
    const isRepeated = (edit: Edit): boolean => {
      if (by === 'steps' && !applyEdit(state, edit)) return false
      const value = valueAt(state, edit[0])
      return (by === 'steps' || encodeResult(value, 'the state') === edit[1]) && this.held.claim(partsOf(value))
    }
    this.#edits.push(...edits)
    if (recording.base!.version === loaded.version && edits.every(isRepeated)) return
    const text = this.#load(this.#edited())
    if (by === 'method' && this.#hasRecordedParts) this.held.replay(text, unmoved(partsOf(this.#copy).length))
    else this.held.follow(text, 'unmoved')
  }

  replayGiven(observation: GivenObservation): void {
    this.given.restore(observation, this.#turn, this.held, !this.#hasRecordedParts)
  }

  link(index: number, links: readonly Link[]): void {
    const parts = this.#hasRecordedParts ? partsOf(this.#turn.state) : []
    this.#links.set(index, new Map(links.map(([inResult, inState]) => [inResult, parts[inState]])))
  }

  /** Decodes the result of an entry. An object that its step has added to the state is that object, and not a copy. */
  resultOf(index: number, text: string): unknown {
    const value = decodeStored(text)
    const links = this.#links.get(index)
    if (links === undefined) return this.given.add(`entry ${index}`, value)
    const parts = partsOf(value)
    const linked = new Map(parts.map((part, number) => [part, links.get(number) ?? part]))
    for (const [number, part] of parts.entries()) {
      const contents = contentsOf(part)
      setContents(part, { ...contents, values: contents.values.map((one) => (isPart(one) && linked.get(one)) || one) })
      // After a migration the object cannot be found, and a change to the copy would be lost.
      if (links.has(number) && !ArrayBuffer.isView(part)) Object.freeze(part)
    }
    return linked.get(parts[0])
  }

  get #hint(): Hint | undefined {
    const { entries = [], format4Count = 0 } = this.#turn.start.run ?? {}
    if (this.shownCount >= format4Count) return undefined
    return entries[this.shownCount].kind === 'step' ? 'step' : 'wait'
  }

  #checkGiven(recorded: readonly object[]): void {
    const source = this.given.findChanged(recorded)
    if (source !== undefined)
      warnOfLostChange(this.#turn.label, source === 'args' ? 'an argument' : 'an earlier result')
  }

  /** The recorded state at this point of the replay. */
  #edited(): StoredState {
    const { version, text } = this.#turn.recording.base!
    this.#copy ??= decodeStored(text)
    for (const edit of this.#edits.splice(0)) applyEdit(this.#copy, edit)
    return { version, text: encodeStored(this.#copy, 'the state', 'superjson') }
  }

  #load(recorded: StoredState): string {
    const { text } = this.#turn.load(recorded)
    this.#hasRecordedParts =
      text === recorded.text || shapeOf(decodeStored(text)) === shapeOf(decodeStored(recorded.text))
    return text
  }
}

/** Describes where a value has parts, and their ids. */
function shapeOf(value: unknown): string {
  if (!isPart(value)) return ''
  const { keys, values } = contentsOf(value)
  const members = values.flatMap((member, index) => (isPart(member) ? `${keys?.[index]}${shapeOf(member)}` : []))
  return `(${Reflect.get(value, 'id')} ${members})`
}
