/**
 * Maps commands to their implementations. They are loaded lazily, so that `orbit help` does not load a storage engine.
 */

import type { RunCommand } from './context.ts'

/** `help` has no entry, because run.ts handles it. */
export const runners: Readonly<Record<string, () => Promise<RunCommand>>> = {
  serve: async () => (await import('./commands/serve/run.ts')).serve,
  cluster: async () => (await import('./commands/cluster/run.ts')).cluster,
  demo: async () => (await import('./commands/demo/run.ts')).demo,
  debug: async () => (await import('./commands/debug/run.ts')).debug,
  slow: async () => (await import('./commands/requests/run.ts')).slow,
  top: async () => (await import('./commands/requests/run.ts')).top,
  clients: async () => (await import('./commands/clients/run.ts')).clients,
  disk: async () => (await import('./commands/disk/run.ts')).disk,
  actors: async () => (await import('./commands/actors/run.ts')).actors,
  orders: async () => (await import('./commands/orders/run.ts')).orders,
  keyspaces: async () => (await import('./commands/records/run.ts')).keyspaces,
  get: async () => (await import('./commands/get.ts')).get,
  put: async () => (await import('./commands/put.ts')).put,
  del: async () => (await import('./commands/del.ts')).del,
  scan: async () => (await import('./commands/scan.ts')).scan,
  import: async () => (await import('./commands/import/run.ts')).importSource,
  export: async () => (await import('./commands/export.ts')).exportFile,
  stats: async () => (await import('./commands/stats.ts')).stats,
  verify: async () => (await import('./commands/verify.ts')).verify,
  convert: async () => (await import('./commands/convert/run.ts')).convert,
  tier: async () => (await import('./commands/tier/run.ts')).tier,
  repair: async () => (await import('./commands/repair.ts')).repair,
  region: async () => (await import('./commands/region/run.ts')).region,
  backup: async () => (await import('./commands/backup/run.ts')).backup,
  restore: async () => (await import('./commands/restore.ts')).restore,
  'reset-time': async () => (await import('./commands/reset-time/run.ts')).resetTime,
  compact: async () => (await import('./commands/compact.ts')).compact,
  unlock: async () => (await import('./commands/unlock/run.ts')).unlock,
  bench: async () => (await import('./commands/bench/run.ts')).bench,
  plan: async () => (await import('./commands/plan/run.ts')).plan,
  config: async () => (await import('./commands/config.ts')).config,
  completion: async () => (await import('./commands/completion.ts')).completion,
}
