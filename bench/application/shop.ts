/** The data and the calls of a small shop, which each contestant implements. */

export const callNames = [
  'get',
  'look-up',
  'page',
  'count',
  'overwrite',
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
  readonly orders?: readonly { readonly item: string; readonly price: { readonly cents: number } }[]
}

export const openingBalance = 1_000_000
export const pageEntries = 20
export const batchEntries = 10
const usersPerCity = 100
const citiesPerTenant = 2

/** Makes the records of one contestant, and chooses those that its calls use. Every call but the count stays within one tenant. */
export class Customers {
  readonly count: number
  readonly #tenants: number
  readonly #cities: number
  #next: number
  #nextEvent = 0

  constructor(count: number) {
    this.count = this.#next = count
    this.#tenants = Math.floor(count / usersPerCity / citiesPerTenant)
    this.#cities = this.#tenants * citiesPerTenant
  }

  idOf(number: number): string {
    return `u${String(number).padStart(8, '0')}`
  }

  /** The tenant of an id, an email address or a city, which each contain a number. */
  tenantOf(text: string): string {
    return `t${Number(/\d+/.exec(text)![0]) % this.#tenants}`
  }

  /** Most have about 250 bytes. One in ten has about 2 KB, with accents and nested objects. */
  userOf(number: number): User {
    const city = `city${number % this.#cities}`
    const joined = new Date(1.7e12 + number)
    const user = {
      email: this.#emailOf(number),
      city,
      name: `Customer ${number}`,
      visits: 0,
      joined,
      bio: 'x'.repeat(127),
    }
    if (Math.imul(number, 0x9e3779b1) >>> 0 > 2 ** 32 / 10) return user
    const orders = Array.from({ length: 20 }, (_, at) => ({ item: `Thé n° ${at}`, price: { cents: number + at } }))
    return { ...user, bio: 'Née à Besançon, vit à Zürich. '.repeat(30), orders }
  }

  /** An existing user, with any city of its tenant and the same email address. */
  movedUser(): [id: string, user: User] {
    const number = below(this.count)
    const city = `city${(number + this.#tenants * below(citiesPerTenant)) % this.#cities}`
    return [this.idOf(number), { ...this.userOf(number), city }]
  }

  anyId(): string {
    return this.idOf(below(this.count))
  }

  anyEmail(): string {
    return this.#emailOf(below(this.count))
  }

  anyCity(): string {
    return `city${below(this.#cities)}`
  }

  /** Two ids in order, so that row locks cannot deadlock. */
  anyPair(): string[] {
    const users = usersPerCity * citiesPerTenant
    const [tenant, first] = [below(this.#tenants), below(users)]
    const ranks = [first, (first + 1 + below(users - 1)) % users]
    return ranks.map((rank) => this.idOf(rank * this.#tenants + tenant)).sort()
  }

  newUser(): [id: string, user: User] {
    const number = this.#next++
    return [this.idOf(number), this.userOf(number)]
  }

  newEvents(): [id: string, event: { kind: string; page: string; at: number }][] {
    const tenant = below(this.#tenants)
    return Array.from({ length: batchEntries }, () => {
      const at = this.#nextEvent++ * this.#tenants + tenant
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
