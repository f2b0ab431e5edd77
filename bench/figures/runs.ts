/** The runs of `npm run figures`, in order. Each is one call of `npm run bench`, and tables.ts quotes its results. */

import type { PeerName } from './peers.ts'

export interface Run {
  /** The arguments of `npm run bench`. */
  readonly args: string
  /** The arguments that a trial adds after `--quick --rounds 1`. */
  readonly trialArgs?: string
  readonly peers: readonly PeerName[]
  /** Its usual duration on two idle cores. The timeout follows from it. */
  readonly seconds: number
  /** A long run is measured only when it is named. */
  readonly isLong?: boolean
}

const table = {
  application: {
    args: 'application --part served,one-caller,embedded --keys 20000 --rounds 3',
    trialArgs: '--keys 2000',
    peers: ['PostgreSQL', 'node:sqlite'],
    seconds: 400,
  },
  shards: {
    args: 'application --part many-callers,two-workers,two-workers-partitioned,16-shards-partitioned,three-nodes,three-nodes-partitioned --keys 20000 --rounds 3',
    trialArgs: '--keys 2000',
    peers: ['PostgreSQL'],
    seconds: 840,
  },
  embedded: {
    args: 'engines --part core --peers lmdb,lmdb-c,rocksdb-cpp,sqlite --keys 500000 --rounds 3',
    trialArgs: '--keys 20000',
    peers: ['lmdb-js', 'LMDB', 'RocksDB', 'better-sqlite3'],
    seconds: 460,
  },
  transactions: {
    args: 'store --part transactions --keys 200000 --rounds 3',
    trialArgs: '--keys 20000',
    peers: ['lmdb-js', 'better-sqlite3'],
    seconds: 50,
  },
  start: { args: 'start', peers: ['lmdb-js'], seconds: 40 },
  reopen: { args: 'engines --part reopen --keys 5000000', trialArgs: '--keys 2000000', peers: [], seconds: 100 },
  cold: {
    args: 'cold --part ycsb-c,throttled-c,ycsb-e,ycsb-a --keys 1300000 --rounds 3',
    peers: ['lmdb-js', 'rocksdb-js'],
    seconds: 400,
  },
  served: {
    args: 'cold --part served-first,served --keys 1300000 --rounds 3',
    trialArgs: '--keys 500000',
    peers: [],
    seconds: 200,
  },
  redis: {
    args: 'redis --part strings,logged,durable --peers valkey --keys 200000 --rounds 3',
    trialArgs: '--keys 10000',
    peers: ['Valkey'],
    seconds: 450,
  },
  collections: {
    args: 'redis --part collections --peers valkey --keys 200000 --rounds 3',
    trialArgs: '--keys 10000',
    peers: ['Valkey'],
    seconds: 240,
  },
  steady: { args: 'steady --part mmap,valkey', peers: ['Valkey'], seconds: 780 },
  tails: {
    args: 'steady --part backup,expiry,lsm_tree,sizes,cluster,orders --keys 300000 --seconds 20',
    trialArgs: '--keys 20000 --seconds 2',
    peers: [],
    seconds: 450,
  },
  bullmq: {
    args: 'aged --part bullmq --keys 300000 --rounds 3',
    trialArgs: '--keys 20000',
    peers: ['Valkey', 'BullMQ'],
    seconds: 50,
  },
  etcd: {
    args: 'etcd --part requests,churn,scale,watchers,lists --keys 100000 --rounds 3',
    trialArgs: '--keys 10000',
    peers: ['etcd'],
    seconds: 110,
  },
  cluster: { args: 'cluster --part writes,reads,shards --rounds 3', peers: ['etcd'], seconds: 130 },
  failures: {
    args: 'cluster --part failover,rebuild --keys 300000 --rounds 6',
    trialArgs: '--keys 10000 --rounds 2',
    peers: [],
    seconds: 70,
  },
  actors: { args: 'actors --part http,embedded --peers workerd --rounds 3', peers: ['workerd'], seconds: 40 },
  orders: {
    args: 'orders --part network --keys 300000 --rounds 3',
    trialArgs: '--keys 50000',
    peers: ['MariaDB'],
    seconds: 160,
  },
  client: { args: 'http --part client,client-cluster --rounds 3', peers: ['ioredis'], seconds: 60 },
  backends: { args: 'backends --keys 300000', trialArgs: '--keys 20000', peers: ['rocksdb-js'], seconds: 120 },
  node: { args: 'redis --part node --keys 200000 --rounds 3', trialArgs: '--keys 10000', peers: [], seconds: 90 },
  queries: { args: 'actors --part lease,scale --keys 100000', trialArgs: '--keys 20000', peers: [], seconds: 60 },
  reads: { args: 'store --part reads --keys 1000000 --rounds 3', trialArgs: '--keys 20000', peers: [], seconds: 20 },
  large: { args: 'store --part reads --keys 10000000 --rounds 3', trialArgs: '--keys 20000', peers: [], seconds: 70 },
  lag: { args: 'cluster --part mixed --seconds 60', trialArgs: '--seconds 3', peers: [], seconds: 110 },
  region: {
    args: 'cluster --part region --keys 100000 --seconds 30',
    trialArgs: '--keys 2000 --seconds 2',
    peers: [],
    seconds: 90,
  },
  'at-once': { args: 'at-once', peers: [], seconds: 90 },
  overload: { args: 'overload', trialArgs: '--part puts --seconds 2', peers: [], seconds: 1200, isLong: true },
  size: {
    args: 'size --part mmap --keys 100000000',
    trialArgs: '--keys 50000',
    peers: [],
    seconds: 3100,
    isLong: true,
  },
  misses: {
    args: 'size --part served --keys 100000000 --seconds 30',
    trialArgs: '--keys 200000 --seconds 2',
    peers: [],
    seconds: 900,
    isLong: true,
  },
  'size-lsm': {
    args: 'size --part lsm_tree --keys 30000000',
    trialArgs: '--keys 50000',
    peers: [],
    seconds: 1200,
    isLong: true,
  },
} satisfies Record<string, Run>

export type RunName = keyof typeof table
export const runs: Readonly<Record<RunName, Run>> = table
