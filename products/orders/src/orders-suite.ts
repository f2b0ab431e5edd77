/** What this package's tests share: an order store that can be reopened, and a typical order. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { injectMisses, type MissOptions } from '@orbitkv/engine/suite'
import { type LogConfig, openLogEngine } from '@orbitkv/engine-log'
import { type Clock, type Disk, realClock, realDisk } from '@orbitkv/runtime'
import { EngineStore, type Store, storeConfig } from '@orbitkv/store'
import { type EmbeddedOptions, type EmbeddedOrders, openOrders } from './embedded.ts'
import type { Placement } from './types.ts'

export const instruments = { BTC: { tick: '0.01', lot: '0.001' }, ETH: { tick: '0.05', lot: '1' } }

export function placement(clientOrderId: string, more: Partial<Placement> = {}): Placement & { type: 'place' } {
  const order = { instrument: 'BTC', user: 'ann', side: 'buy', price: '100', quantity: '2' } as const
  return { type: 'place', clientOrderId, ...order, ...more }
}

let reportCount = 0
/** A report id that no other fill or reduction has. */
export const newReportId = (): string => `report ${++reportCount}`

export interface StoreOptions extends Partial<LogConfig> {
  readonly clock?: Clock
  readonly disk?: Disk
  readonly replica?: boolean
  readonly misses?: MissOptions
}

export async function openStore(path: string, options: StoreOptions): Promise<Store> {
  const { clock = realClock, disk = realDisk(), replica = false, misses, ...log } = options
  const engine = await openLogEngine(path, {
    disk,
    clock,
    replica,
    config: { zeroAhead: false, reserveBytes: 0, ...log },
  })
  if (misses !== undefined) injectMisses(engine, misses)
  const config = storeConfig.parse({ durability: replica ? 'always' : 'none' })
  return new EngineStore(engine, {
    path,
    clock,
    config,
    ...(log.valueBytesMax && { valueBytesMax: log.valueBytesMax }),
  })
}

export function temporaryFolder(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), 'orbit-orders-'))
  t.after(() => rmSync(path, { recursive: true, force: true }))
  return path
}

export class Embedded {
  store!: Store
  orders!: EmbeddedOrders
  path = ''
  #storeOptions: StoreOptions = {}

  static async open(
    t: TestContext,
    options: Partial<EmbeddedOptions> = {},
    storeOptions: StoreOptions = {},
  ): Promise<Embedded> {
    const embedded = new Embedded()
    t.after(() => embedded.close())
    embedded.path = temporaryFolder(t)
    embedded.#storeOptions = storeOptions
    return embedded.reopen(options)
  }

  async reopen(options: Partial<EmbeddedOptions> = {}): Promise<this> {
    await this.close()
    this.store = await openStore(this.path, this.#storeOptions)
    this.orders = await openOrders(this.store, { instruments, ...options })
    return this
  }

  async close(): Promise<void> {
    await this.orders?.close()
    await this.store?.close()
  }
}
