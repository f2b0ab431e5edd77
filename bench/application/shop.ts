/** The data and the calls of a small shop, which each contestant implements. */

export const callNames = [
  'get',
  'look-up',
  'page',
  'insert',
  'merge',
  'increment',
  'hot increment',
  'transfer',
  'batch',
] as const
export type CallName = (typeof callNames)[number]

export interface Shop {
  readonly calls: Readonly<Record<CallName, () => unknown>>
  /** The CPU time of its servers so far. */
  serverSeconds(): number
  /** The sum of all balances, which transfers must keep. */
  total(): Promise<number>
}

/** Registers what to do when the part has ended. */
export type After = (cleanup: () => unknown) => void

export interface User {
  readonly email: string
  readonly city: string
  readonly name: string
  readonly visits: number
  readonly joined: Date
  readonly bio: string
}

export const openingBalance = 1_000_000
export const pageEntries = 20
export const batchEntries = 10
const usersPerCity = 100

/** Makes the records of one contestant, and chooses those that its calls use. */
export class Customers {
  readonly count: number
  #next: number
  #nextEvent = 0

  constructor(count: number) {
    this.count = this.#next = count
  }

  idOf(number: number): string {
    return `u${String(number).padStart(8, '0')}`
  }

  /** About 250 bytes. */
  userOf(number: number): User {
    const city = `city${number % Math.floor(this.count / usersPerCity)}`
    const joined = new Date(1.7e12 + number)
    return { email: this.#emailOf(number), city, name: `Customer ${number}`, visits: 0, joined, bio: 'x'.repeat(127) }
  }

  anyId(): string {
    return this.idOf(below(this.count))
  }

  anyEmail(): string {
    return this.#emailOf(below(this.count))
  }

  anyCity(): string {
    return `city${below(Math.floor(this.count / usersPerCity))}`
  }

  /** Two ids in order, so that row locks cannot deadlock. */
  anyPair(): string[] {
    const first = below(this.count)
    return [first, (first + 1 + below(this.count - 1)) % this.count].map((number) => this.idOf(number)).sort()
  }

  newUser(): [id: string, user: User] {
    const number = this.#next++
    return [this.idOf(number), this.userOf(number)]
  }

  newEvents(): [id: string, event: { kind: string; page: string; at: number }][] {
    return Array.from({ length: batchEntries }, () => {
      const at = this.#nextEvent++
      return [this.idOf(at), { kind: 'view', page: '/tea', at }]
    })
  }

  #emailOf(number: number): string {
    return `user${number}@example.com`
  }
}

function below(limit: number): number {
  return Math.floor(Math.random() * limit)
}

/** The tables of the SQL contestants. `document` is the type of a JSON column. */
export function tablesOf(document: string): string[] {
  return [
    `create table users (id text primary key, email text unique, city text, doc ${document})`,
    'create index by_city on users (city, id)',
    'create table balances (id text primary key, n bigint)',
    'create table counters (id text primary key, n bigint)',
    `create table events (id text primary key, doc ${document})`,
  ]
}

/** JSON has no dates. */
export function revived(stored: User): User {
  return { ...stored, joined: new Date(stored.joined) }
}
