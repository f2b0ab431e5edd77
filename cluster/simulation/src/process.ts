/**
 * One life of a simulated process: its view of the clock, the disk and the network.
 *
 * While paused, its timers and incoming bytes wait; while suspended, its monotonic clock stops too. Once killed, its timers never fire, and whatever code of it is
 * still unwinding can touch neither disk nor network.
 */

import { type Clock, type Connection, type Disk, diskErrors, type Network, type Timer } from '@orbitkv/runtime'

export interface Surroundings {
  readonly clock: Clock
  readonly disk: Disk
  readonly network: Network
  /** Whether bytes from a host arrive here now. */
  readonly hears: (host: string) => boolean
  /** Whether connections that this process opens to a host work now. Those that the host opens may work regardless. */
  readonly reaches: (host: string) => boolean
  /** The largest packet that gets from here to a host. */
  readonly packetBytesMax: (host: string) => number
  readonly wallOffsetMs: () => number
  /** How fast its clock runs; 1 is true time. */
  readonly clockRate: number
}

const asynchronousMethods = /^(discard|replace|syncDirectory)$|Async$/

export class SimulatedProcess implements Clock {
  readonly disk: Disk
  readonly network: Network
  isAlive = true
  readonly #world: Surroundings
  readonly #connections: Connection[] = []
  readonly #dialed = new WeakSet<Connection>()
  /** For each connection that has lost a packet, the bytes that wait behind it. */
  readonly #stalled = new Map<Connection, { readonly send: Connection['send']; readonly queue: Uint8Array[] }>()
  /** The timers that fell due during a pause. */
  #held: (() => void)[] | undefined
  #suspendedAtMs: number | undefined
  #suspendedForMs = 0

  constructor(world: Surroundings) {
    this.#world = world
    this.disk = new Proxy(world.disk, {
      get: (disk, name) => {
        const member: unknown = Reflect.get(disk, name)
        if (typeof member !== 'function') return member
        return (...parameters: unknown[]) => {
          if (this.isAlive) return member.apply(disk, parameters)
          const error = diskErrors.failed({ operation: String(name), path: '', reason: 'the process is dead' })
          if (asynchronousMethods.test(String(name))) return Promise.reject(error)
          throw error
        }
      },
    })
    const never = new Promise<never>(() => {})
    this.network = {
      listen: (address, accept) =>
        this.isAlive ? world.network.listen(address, (one) => accept(this.#adopt(one))) : never,
      connect: async (address) => {
        if (!this.isAlive || !world.reaches(address.host)) return never
        const connection = await world.network.connect(address)
        this.#dialed.add(connection)
        return this.#adopt(connection)
      },
    }
  }

  now(): number {
    return this.#world.clock.now() + this.#world.wallOffsetMs()
  }

  monotonic(): number {
    return (this.#suspendedAtMs ?? this.sinceBoot()) - this.#suspendedForMs
  }

  sinceBoot(): number {
    return this.#world.clock.monotonic() * this.#world.clockRate
  }

  after(delayMs: number, run: () => void): Timer {
    let isCancelled = false
    const fire = (): void => {
      if (isCancelled || !this.isAlive) return
      if (this.#held === undefined) run()
      else this.#held.push(fire)
    }
    const timer = this.#world.clock.after(delayMs / this.#world.clockRate, fire)
    return {
      cancel: () => {
        isCancelled = true
        timer.cancel()
      },
    }
  }

  turn(): Promise<void> {
    return this.sleep(0.01)
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.after(ms, resolve))
  }

  pause(): void {
    this.#held ??= []
    this.updateConnections()
  }

  suspend(): void {
    this.#suspendedAtMs ??= this.sinceBoot()
    this.pause()
  }

  resume(): void {
    if (this.#suspendedAtMs !== undefined) this.#suspendedForMs += this.sinceBoot() - this.#suspendedAtMs
    this.#suspendedAtMs = undefined
    for (const fire of this.#held ?? []) this.#world.clock.after(0, fire)
    this.#held = undefined
    // Timers run first, as they do in an event loop that wakes up.
    this.#world.clock.after(1, () => this.updateConnections())
  }

  /** Call when the answer of `hears`, `reaches` or `packetBytesMax` changes. */
  updateConnections(): void {
    for (const connection of this.#connections) this.#gate(connection)
    for (const [connection, { send, queue }] of this.#stalled) {
      if (queue[0].length > this.#world.packetBytesMax(connection.remote.host)) continue
      this.#stalled.delete(connection)
      for (const bytes of queue) send(bytes, 0, bytes.length)
    }
  }

  #adopt(connection: Connection): Connection {
    this.#connections.push(connection)
    this.#gate(connection)
    this.#loseLargePackets(connection)
    return connection
  }

  /** TCP sends a lost packet again and again, and delivers nothing after it. */
  #loseLargePackets(connection: Connection): void {
    const send = connection.send.bind(connection)
    const destroy = connection.destroy.bind(connection)
    connection.send = (bytes, start, end) => {
      const stalled = this.#stalled.get(connection)
      if (stalled === undefined && end - start <= this.#world.packetBytesMax(connection.remote.host))
        return send(bytes, start, end)
      const copy = new Uint8Array(bytes.subarray(start, end))
      if (stalled === undefined) this.#stalled.set(connection, { send, queue: [copy] })
      else stalled.queue.push(copy)
      return true
    }
    connection.destroy = () => {
      this.#stalled.delete(connection)
      destroy()
    }
  }

  #gate(connection: Connection): void {
    const { host } = connection.remote
    const isOpen = this.#world.hears(host) && (!this.#dialed.has(connection) || this.#world.reaches(host))
    if (this.isAlive && this.#held === undefined && isOpen) connection.resume()
    else connection.pause()
  }
}
