/**
 * Runs a generated program on a `Database` of any release from 0.6.0 on, and records all that it sees. Its steps are
 * generators that yield what they would await, so the same code runs in synchronous and in asynchronous transactions.
 */

import type * as orbitkv from 'orbitkv'
import {
  type Card,
  type IndexName,
  keys,
  type Reaction,
  type Read,
  type Scan,
  type Step,
  type Write,
} from './generate.ts'

type Cards = orbitkv.DatabaseKeyspace<string, Card, IndexName>
type Reads = ReturnType<Cards['at']>
type Writes = Pick<ReturnType<Cards['in']>, 'put' | 'delete'>
// biome-ignore lint/suspicious/noExplicitAny: each yield has the type of what it awaits.
type Task = Generator<unknown, void, any>

export interface Observation {
  readonly step: Step
  readonly where: 'store' | 'transaction' | 'snapshot'
  readonly seen: unknown
  /** The keys that the same program found missing just before this step. */
  readonly missing: readonly string[]
  /** For a get: its keys. */
  readonly asked?: readonly string[]
  /** For a step of a loop: the loop, each record as the loop first met it, and its latest write of each key. */
  readonly loop?: {
    readonly scan: Scan
    readonly met: ReadonlyMap<string, Card>
    readonly written: ReadonlyMap<string, Card | undefined>
  }
}

/** A loop that moves its records ahead would never end. */
const visitsMax = 20

export class Interpreter {
  readonly #observations: Observation[] = []
  readonly #db: orbitkv.Database
  readonly #cards: Cards
  readonly #pass: (ms: number) => void
  readonly #revisions = new Map<string, number>()
  #step: Step | undefined
  #missing = keys
  #where: Observation['where'] = 'store'

  constructor(
    codecs: Pick<typeof orbitkv, 'utf8' | 'structured'>,
    db: orbitkv.Database,
    name: string,
    pass: (ms: number) => void,
  ) {
    this.#db = db
    this.#pass = pass
    this.#cards = db.keyspace(name, {
      key: codecs.utf8,
      value: codecs.structured<Card>(),
      indexes: {
        rank: { by: (card) => card.rank },
        code: { by: (card) => card.code, unique: true },
        tags: { by: (card) => card.tags, multiEntry: true },
      },
    })
  }

  async run(program: readonly Step[]): Promise<Observation[]> {
    for (const name of ['rank', 'code', 'tags'] as const) await this.#cards.index(name).ready()
    for (const step of program) {
      this.#step = step
      await awaiting(this.#act(step)).catch((error) => this.#see({ error: error.code ?? error.message }))
      this.#where = 'store'
      const after = await this.#cards.getMany(keys)
      this.#see({ after })
      this.#missing = keys.filter((_, i) => after[i] === undefined)
    }
    return this.#observations
  }

  *#act(step: Step): Task {
    const [db, cards] = [this.#db, this.#cards]
    switch (step.op) {
      case 'put':
        return void this.#revisions.set(step.key, yield write(cards, step))
      case 'delete':
        return this.#see(yield write(cards, step))
      case 'put if absent':
        return yield cards.put(step.key, step.card, { ifAbsent: true })
      case 'put if unchanged':
        return yield cards.put(step.key, step.card, { ifRevision: this.#revisions.get(step.key) ?? 0 })
      case 'merge':
        return this.#see(yield cards.merge(step.key, (card) => ({ ...step.card, ...card, rank: step.card.rank })))
      case 'count':
        return this.#see(yield listing(cards, step.scan).count(step.scan.range))
      case 'pages':
        for (let cursor: string | undefined, isFirst = true; isFirst || cursor !== undefined; isFirst = false) {
          const page: orbitkv.TypedPage<string, Card> = yield listing(cards, step.scan).page({
            ...step.scan.range,
            cursor,
          })
          this.#see([page.entries.map(({ key, value }) => [key, value]), page.cursor])
          cursor = page.cursor
        }
        return
      case 'clear':
        return this.#see(yield cards.clear(step.range as orbitkv.TypedRange<string>))
      case 'raw':
        this.#see(yield db.getMany(keys.map((key) => `${cards.name}:${key}`)))
        return yield db.put(`${cards.name}:${step.key}`, step.key, step.ttl === undefined ? {} : { ttl: step.ttl })
      case 'batch': {
        const shared = db.batch().put(`${cards.name}:a`, `${step.writes.length}`)
        for (const one of step.writes) write(cards.batch(shared), one)
        this.#see(shared.size)
        return yield shared.commit()
      }
      case 'snapshot': {
        const snapshot: orbitkv.DatabaseSnapshot = yield db.snapshot()
        try {
          for (const one of step.writes) yield write(cards, one)
          this.#where = 'snapshot'
          for (const read of step.reads) yield* this.#read(cards.at(snapshot), cards, read)
        } finally {
          snapshot.close()
        }
        return
      }
      case 'pass':
        return this.#pass(step.ms)
      case 'transact':
        return yield this.#transact(step)
      default:
        return yield* this.#read(cards, cards, step)
    }
  }

  #transact(step: Step & { op: 'transact' }): Promise<void> {
    const start = this.#observations.length
    this.#where = 'transaction'
    return this.#db.transact((tx) => {
      // The removal of expired keys in the background can make a transaction run again.
      this.#observations.length = start
      const task = this.#inTransaction(this.#cards.in(tx), step)
      return step.isAsync || !('path' in this.#db) ? awaiting(task) : atOnce(task)
    })
  }

  *#inTransaction(cards: Reads & Writes, { steps, throws }: Step & { op: 'transact' }): Task {
    for (const step of steps) {
      if (step.op === 'put' || step.op === 'delete') yield write(cards, step)
      else yield* this.#read(cards, cards, step)
    }
    if (throws) throw new Error('the function threw')
  }

  *#read(reads: Reads, writes: Writes, step: Read): Task {
    if (step.op === 'get')
      return this.#see([yield reads.getMany(step.keys), yield reads.has(step.keys[0])], { asked: step.keys })
    if (step.op === 'find') return this.#see(pairOf(yield reads.index(step.index).get(step.by)))
    const { scan, reaction } = step
    const entries = (scan.index === undefined ? reads : reads.index(scan.index)).range(scan.range as never)
    const iterator = Symbol.iterator in entries ? entries[Symbol.iterator]() : entries[Symbol.asyncIterator]()
    const met = new Map<string, Card>()
    const written = new Map<string, Card | undefined>()
    try {
      for (let visit = 1; visit <= visitsMax; visit++) {
        const { value: entry }: { value?: orbitkv.TypedEntry<string, Card> } = yield iterator.next()
        this.#see(pairOf(entry), { loop: { scan, met: new Map(met), written: new Map(written) } })
        if (entry === undefined) return
        if (!met.has(entry.key)) met.set(entry.key, entry.value)
        for (const one of [reactTo(entry, reaction, visit), step.writes[visit - 1]]) {
          if (one === undefined) continue
          written.set(one.key, one.op === 'put' ? one.card : undefined)
          yield write(writes, one)
        }
      }
    } finally {
      yield iterator.return?.()
    }
  }

  #see(seen: unknown, context?: Pick<Observation, 'loop' | 'asked'>): void {
    const plain = JSON.stringify(seen, (_, value) =>
      value instanceof Uint8Array ? [...value] : (value?.data ?? value),
    )
    this.#observations.push({
      step: this.#step!,
      where: this.#where,
      seen: JSON.parse(plain ?? 'null'),
      missing: this.#missing,
      ...context,
    })
  }
}

function reactTo(
  { key, value }: orbitkv.TypedEntry<string, Card>,
  reaction: Reaction,
  visit: number,
): Write | undefined {
  if (reaction === 'nothing') return undefined
  if (reaction === 'delete') return { op: 'delete', key }
  const changes = {
    rewrite: {},
    number: { rank: visit },
    'move ahead': { rank: value.rank + 2 },
    'move back': { rank: value.rank - 2 },
    retag: { tags: [...'wxyz'].filter((tag) => tag === 'w' || !value.tags.includes(tag)) },
  }
  return { op: 'put', key, card: { ...value, ...changes[reaction] } }
}

function write(target: Writes, step: Write): unknown {
  if (step.op === 'delete') return target.delete(step.key)
  return target.put(step.key, step.card, step.ttl === undefined ? {} : { ttl: step.ttl })
}

function listing(cards: Cards, { index }: Scan): ReturnType<Cards['index']> {
  return index === undefined ? (cards as never) : cards.index(index)
}

function pairOf(entry: orbitkv.TypedEntry<string, Card> | undefined): [string, Card] | undefined {
  return entry && [entry.key, entry.value]
}

function atOnce(task: Task): void {
  for (let step = task.next(); step.done !== true; ) step = task.next(step.value)
}

async function awaiting(task: Task): Promise<void> {
  for (let step = task.next(); step.done !== true; ) {
    step = await Promise.resolve(step.value).then(
      (value) => task.next(value),
      (error) => task.throw(error),
    )
  }
}
