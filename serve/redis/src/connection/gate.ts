/**
 * The reply gate: no reply leaves before the state that it reveals has committed.
 *
 * Commands see uncommitted writes, so that they need not wait for each other. In exchange their replies, those of reads
 * too, wait for a commit of every shard that the connection used in that turn of the event loop. Each shard is asked
 * once per turn and acknowledgement level, and a slow shard delays only the connections that used it. The shard decides
 * whether a reply has to wait at all (`release` in cluster/shard).
 *
 * Invariants: a connection's replies keep their order. A reply whose commit failed is never sent.
 */

import { InFlightMap } from '@orbitkv/base'
import { type Committer, type Hold, release } from '@orbitkv/shard'
import type { Durability } from '@orbitkv/store'
import type { Followed } from '../core/session.ts'
import type { SliceOwner, SliceSource, Slices } from '../protocol/output.ts'

export interface GateClient extends SliceOwner {
  /** The commits that this client waits for, and the replies held behind them, oldest first. Only the gate uses it. */
  readonly held: (Commit | HeldReply | (() => void))[]
  readonly followed?: Followed | undefined
  /** Sends `chunk.bytes[start, end)` and releases the chunk. */
  deliver(chunk: SliceSource, start: number, end: number, turn: number): void
  /** Reports that a turn's commit failed. Its replies are still passed to `deliver`, but must not be sent. */
  fail(error: Error, turn: number): void
}

interface HeldReply {
  readonly chunk: SliceSource
  readonly start: number
  readonly end: number
  readonly turn: number
}

/** Stands in for the shard of a command that has no keys. */
export const noStore: Committer = { settled: true, settle: (done) => done() }

class Commit {
  readonly owner: Committer
  readonly level: Hold
  readonly turn: number
  readonly clients: GateClient[] = []
  readonly callbacks: (() => void)[] = []
  /** They start once the commit has succeeded, and its replies wait for them. */
  relays: (() => Promise<unknown>)[] | undefined
  isDone = false
  error: Error | undefined

  constructor(owner: Committer, level: Hold, turn: number) {
    this.owner = owner
    this.level = level
    this.turn = turn
  }
}

export class Gate {
  /** Overrides the durability that the stores were opened with. */
  durability: Durability | undefined
  /** The number of the current turn. */
  turn = 1
  readonly #onFailure: (error: Error) => void
  /** The commits that the current turn needs and that have not been requested yet. */
  #open: Commit[] = []
  /** When each unfinished commit was requested, oldest first. */
  readonly #pending = new InFlightMap<Commit, number>()
  readonly #releases: (readonly [GateClient, () => void])[] = []

  constructor(onFailure: (error: Error) => void) {
    this.#onFailure = onFailure
  }

  get oldestMs(): number | undefined {
    return this.#pending.oldest
  }

  /** Holds the client's replies of this turn until the shard has committed. */
  hold(client: GateClient, owner: Committer, level: Hold): void {
    const commit = this.#commitOf(owner, level)
    if (commit.clients.at(-1) === client) return
    commit.clients.push(client)
    client.held.push(commit)
  }

  /** Holds the client's replies, from this turn on, until `event` resolves. It must not reject. */
  holdUntil(client: GateClient, event: Promise<void>): void {
    const commit = new Commit(noStore, 'quorum', this.turn)
    commit.clients.push(client)
    client.held.push(commit)
    void event.then(() => this.#finish(commit, undefined))
  }

  /** Calls `callback` once the shard has committed this turn's writes. It is not called if the commit fails. */
  afterCommit(owner: Committer, callback: () => void): void {
    this.#commitOf(owner, 'quorum').callbacks.push(callback)
  }

  /** Like `afterCommit`, and the replies that wait for that commit wait for `relay` too. It must not reject. */
  beforeReplies(owner: Committer, relay: () => Promise<unknown>): void {
    const commit = this.#commitOf(owner, 'quorum')
    commit.relays ??= []
    commit.relays.push(relay)
  }

  /** Resolves once nothing that the client has run, up to the end of this turn, waits for a commit. */
  released(client: GateClient): Promise<void> {
    return new Promise((resolve) => this.#releases.push([client, resolve]))
  }

  /** Requests the commits needed so far. Must be called before a shard changes its role. */
  requestCommits(nowMs: number, onCommitted?: () => void): void {
    const commits = this.#open
    this.#open = []
    if (onCommitted !== undefined) {
      const slowest = commits.findLast(({ level }) => level !== 'current') ?? commits.at(-1)
      slowest?.callbacks.push(onCommitted)
    }
    for (const commit of commits) {
      release(commit.owner, commit.level, (error) => this.#finish(commit, error), this.durability)
      if (!commit.isDone) this.#pending.set(commit, nowMs)
    }
  }

  /**
   * Ends a turn: requests its commits, delivers the replies that need none, and queues the rest. Empties `slices`, and
   * returns whether any reply has to wait.
   */
  endTurn(slices: Slices<GateClient>, nowMs: number, onCommitted?: () => void): boolean {
    const turn = this.turn++
    this.requestCommits(nowMs, onCommitted)
    let isAnyHeld = false
    const { owners, chunks, starts, ends, count } = slices
    for (let i = 0; i < count; i++) {
      const client = owners[i]!
      if (client.held.length === 0) client.deliver(chunks[i]!, starts[i]!, ends[i]!, turn)
      else {
        client.held.push({ chunk: chunks[i]!, start: starts[i]!, end: ends[i]!, turn })
        client.followed?.held(turn)
        isAnyHeld = true
      }
    }
    slices.count = 0
    for (let next = this.#releases.pop(); next !== undefined; next = this.#releases.pop()) {
      next[0].held.push(next[1])
      deliverReleased(next[0])
    }
    return isAnyHeld
  }

  #commitOf(owner: Committer, level: Hold): Commit {
    for (const commit of this.#open) if (commit.owner === owner && commit.level === level) return commit
    const commit = new Commit(owner, level, this.turn)
    this.#open.push(commit)
    return commit
  }

  #finish(commit: Commit, error: Error | undefined): void {
    if (commit.isDone) return
    const { relays } = commit
    if (relays !== undefined && error === undefined) {
      commit.relays = undefined
      void Promise.all(relays.map((relay) => relay())).then(() => this.#finish(commit, undefined))
      return
    }
    this.#pending.take(commit)
    commit.isDone = true
    commit.error = error
    if (error !== undefined) this.#onFailure(error)
    for (const client of commit.clients) deliverReleased(client)
    if (error === undefined) for (const callback of commit.callbacks) callback()
  }
}

function deliverReleased(client: GateClient): void {
  const { held } = client
  while (held.length > 0) {
    const next = held[0]!
    if (next instanceof Commit && !next.isDone) return
    held.shift()
    if (typeof next === 'function') next()
    else if (!(next instanceof Commit)) client.deliver(next.chunk, next.start, next.end, next.turn)
    else if (next.error !== undefined) client.fail(next.error, next.turn)
  }
}
