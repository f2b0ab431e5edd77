/** The workloads of the life test. Every life has keys, and draws among the others. */

import { actors } from './actors.ts'
import { etcd } from './etcd.ts'
import { changes, keys, transactions } from './keys.ts'
import { orders } from './orders.ts'
import { redis } from './redis.ts'
import type { CreateWorkload } from './workload.ts'

export const constantWorkloads: readonly CreateWorkload[] = [keys]
export const optionalWorkloads: readonly CreateWorkload[] = [changes, transactions, redis, etcd, actors, orders]
