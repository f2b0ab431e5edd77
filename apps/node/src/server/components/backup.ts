/**
 * The backup component. It runs a backup service on each shard, handles requests to back up all shards, archives the
 * rest of the log at a clean shutdown, and exports metrics.
 */

import { randomUUID } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { isDeepStrictEqual } from 'node:util'
import { assertNotBehind, backupErrors, isWrongKey, type SetMember } from '@orbitkv/backup'
import { hasCode, OrbitError, second } from '@orbitkv/base'
import { counter, type Family, gauge } from '@orbitkv/metrics'
import {
  assertClusterNotBehind,
  BackupService,
  backUpAll,
  backupServiceName,
  oldCopyService,
  TargetClaim,
  type UnarchivedLog,
  unarchivedLogName,
  unarchivedLogService,
} from '@orbitkv/restore'
import { etcdShard } from '@orbitkv/routing'
import { everyAsync, placeOf, realDisk } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import { etcdDirectory } from '../../config/etcd-keys.ts'
import { thresholdPath } from '../../config/monitoring-keys.ts'
import { stateOf } from '../../config/operator-file.ts'
import { Repository, readKey, scheduleConfig, storeIdOf } from '../../directory/backup/repository.ts'
import { clusterPath, recordedNode } from '../../directory/cluster.ts'
import { configuredOptions } from '../../directory/recorded.ts'
import { shardName } from '../../directory/sharded.ts'
import { clusterOf } from '../cluster/handle.ts'
import type { Component, WorkerContext } from '../component.ts'
import { jobs } from '../jobs.ts'
import { nodeWarnings, type Warning } from '../monitoring/warnings.ts'
import { harmOf } from '../verdict/refusals.ts'

const lastArchiveMsMin = 5000
const startCheckMsMax = 10 * second
const refusals = ['backup.not_owner', 'backup.behind', 'backup.cluster_behind', 'backup.copy']
const keyReplaced =
  'backup.key_file no longer holds the key that encrypts the backups; put that key back, or restart with a new backup.target'

export async function start(worker: WorkerContext): Promise<Component> {
  const { config, clock, host, logger } = worker
  if (config.get('persistence.backend') === 'memory') {
    logger.tell('warn', 'the memory backend has no files, so nothing is backed up')
    return {}
  }
  const requests = new AbortController()
  setMaxListeners(0, requests.signal)
  const repository = await Repository.open(worker, '--to', { signal: requests.signal })
  worker.onStop(() => {
    requests.abort()
    repository.close()
  })
  const isCreated = worker.isNew === true && host.shards.every(({ store }) => store.owner.revision === 0)
  if (worker.layout.kind !== 'cluster') await checkTarget(worker, repository, isCreated ? second : startCheckMsMax)
  if (config.get('backup.key_file') !== '') await watchKey(worker, repository)
  /** The latest service of each shard that this worker has led. */
  const services = new Map<number, BackupService>()
  worker.shared(nodeWarnings).sources.push(async () => warningsOf(worker, [...services.values()]))
  // A cluster keeps the etcd shard after its port has been turned off, and a restore needs every shard.
  const node = clusterOf(worker)
  const serviceShards = node === undefined ? worker.serviceShards.map(({ id }) => id) : [etcdShard]
  const existing = (): number[] => serviceShards.filter((id) => node?.client.plan.has(id) ?? true)
  const claim = claimOf(worker, repository, node && (() => assertClusterNotBehind(worker.router, existing())))
  // A start that is refused, by any worker, writes nothing to the target.
  const started = Promise.withResolvers<boolean>()
  const startService = (shard: Shard): BackupService => {
    const directory = directoryOf(worker, shard.id)
    const service = new BackupService(shard, {
      top: repository.top,
      vault: repository.at(directory),
      target: repository,
      directory,
      config: scheduleConfig(config),
      settings: configuredOptions(config),
      disk: realDisk(),
      logger,
      claim: async () => ((await started.promise) ? claim.claim() : Promise.reject(backupErrors.stopped())),
      member: async (storeId) =>
        directory === '' ? undefined : memberOf(worker, { shard: shard.id, directory, storeId }),
    })
    services.set(shard.id, service)
    return service
  }
  /** Set at a clean shutdown: when its time is up. */
  let deadlineAtMs: number | undefined
  worker.onStop(async () => {
    const isClean = deadlineAtMs !== undefined
    const leftMs = isClean ? Math.max(deadlineAtMs! - clock.monotonic(), lastArchiveMsMin) : 0
    const deadline = clock.after(leftMs, () => requests.abort())
    started.resolve(false)
    const stop = (one: BackupService): Promise<void> => stopService(worker, one, isClean ? requests.signal : undefined)
    await Promise.all(Array.from(services.values(), stop))
    // A sign that is not ended expires.
    if (isClean) await claim.end().catch(() => {})
    deadline.cancel()
  })
  host.register({ name: backupServiceName(0), start: startService })
  for (const id of serviceShards) host.register({ name: backupServiceName(id), shard: id, start: startService })
  for (const id of [0, ...serviceShards])
    host.register(unarchivedLogService(id, () => scheduleConfig(config), repository))
  const ofShard = (shard: number) => ({ set: node!.id, shard, directory: directoryOf(worker, shard) })
  for (const id of node === undefined ? [] : [0, ...serviceShards])
    host.register(oldCopyService(id, repository, ofShard))
  const logs = (): UnarchivedLog[] =>
    host.shards.flatMap((shard) => (shard.service(unarchivedLogName(shard.id)) as UnarchivedLog | undefined) ?? [])
  worker.shared(jobs).backUp = async (kind) => ({
    path: config.get('persistence.mmap.data_dir'),
    target: repository.where,
    stores: await backUpAll(worker.router, existing(), { id: randomUUID(), kind }),
  })
  worker.shared(jobs).backupTarget = async () => ({ target: repository, id: await setOf(worker) })
  if (worker.index === 0) logger.tell('info', 'backups', { to: repository.where })
  return {
    joined() {
      started.resolve(true)
      const timer = claim.keepAlive(() => host.shards)
      worker.onStop(() => timer.cancel())
    },
    async leave(deadlineMs) {
      deadlineAtMs = clock.monotonic() + deadlineMs
    },
    metrics: () =>
      metricsOf(
        [...services.values()].filter(({ shard }) => !shard.signal.aborted),
        logs(),
      ),
  }
}

function claimOf(worker: WorkerContext, target: Repository, assertCurrent?: () => Promise<void>): TargetClaim {
  const { config, clock, layout } = worker
  const { keep, fullEvery, archiveEvery: intervalMs } = scheduleConfig(config)
  const root = config.get('persistence.mmap.data_dir')
  const [directory, node] = layout.kind === 'cluster' ? [clusterPath(root), recordedNode(config)?.directory] : [root]
  return new TargetClaim({
    target,
    clock,
    writer: { disk: realDisk(), directory, place: placeOf(directory), node, intervalMs },
    owner: () => setOf(worker),
    // A missing line must not shorten the retention that the target has recorded.
    policy: { fullEvery, keep: config.effective('backup.keep').origin.kind === 'default' ? undefined : keep },
    keepDefault: keep,
    assertCurrent,
  })
}

/**
 * A server does not start if the target shows that its data may be stale. A target that
 * fails or is slow stops no start. A node of an existing cluster always starts, because its peers decide whether its data is current.
 */
async function checkTarget(worker: WorkerContext, repository: Repository, waitMs: number): Promise<void> {
  const check = async (): Promise<void> => {
    await repository.ownership.check(await setOf(worker))
    await Promise.all(
      worker.host.shards.map(async ({ id, store }) => {
        const hold = await store.holdFiles()
        await assertNotBehind(repository.at(directoryOf(worker, id)), realDisk(), hold).finally(() => hold.release())
      }),
    )
  }
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  const timer = worker.clock.after(waitMs, resolve)
  check().then(resolve, (error: unknown) =>
    error instanceof OrbitError && harmOf(error) !== 'stale data' ? resolve() : reject(error),
  )
  await promise.finally(() => timer.cancel())
}

function isRefusal(error: unknown): boolean {
  return isWrongKey(error) || refusals.some((code) => hasCode(error, code))
}

/** A refusal lasts until an operator acts, so it is reported at once. Any other failure may pass. */
function warningsOf({ config, clock, layout }: WorkerContext, services: readonly BackupService[]): Warning[] {
  const failing = services.filter(({ shard, schedule }) => !shard.signal.aborted && schedule.failingSince !== undefined)
  const ageMsMax = Number(config.get(thresholdPath('backup_age')))
  if (failing.some(({ schedule }) => isRefusal(schedule.lastError))) {
    const text = 'the backup target refuses the backups of this store; the log says why, and what to do'
    const isStale = layout.kind !== 'cluster' && failing.some((one) => harmOf(one.schedule.lastError) === 'stale data')
    const ofStart: Warning = { kind: 'next-start', text: `the next start would fail: ${text}` }
    return [{ kind: 'backups-failing', text }, ...(isStale ? [ofStart] : [])]
  }
  return failing.some(({ schedule }) => clock.monotonic() - schedule.failingSince! >= ageMsMax)
    ? [{ kind: 'backups-failing', text: 'backups keep failing, so new writes are not protected; the log says why' }]
    : []
}

/** The key is read only at the start, so once its file has another, this process may hold the last copy. */
async function watchKey(worker: WorkerContext, repository: Repository): Promise<void> {
  const { config, env, clock, logger } = worker
  const path = config.get('backup.key_file')
  let state = await stateOf(path)
  const timer = everyAsync(clock, scheduleConfig(config).archiveEvery, async () => {
    const previous = state
    state = await stateOf(path)
    if (state === previous) return
    try {
      repository.problem = isDeepStrictEqual(readKey(config, env), repository.key) ? undefined : keyReplaced
      if (repository.problem !== undefined && worker.index === 0) logger.log('warn', keyReplaced)
    } catch {
      // The restart test reports a file that is missing or invalid.
    }
  })
  worker.onStop(() => timer.cancel())
}

function directoryOf({ layout }: WorkerContext, shard: number): string {
  if (shard === etcdShard) return etcdDirectory
  return layout.kind === 'single' ? '' : shardName(shard)
}

async function memberOf(worker: WorkerContext, store: Omit<SetMember, 'set'>): Promise<SetMember> {
  const { layout, router } = worker
  return { ...store, set: await setOf(worker), ...(layout.kind !== 'single' && { slots: router.slots.toJSON() }) }
}

/** The id of the cluster, the sharded directory or the single store. */
async function setOf(worker: WorkerContext): Promise<string> {
  const { layout, host } = worker
  if (layout.kind !== 'single') return clusterOf(worker)?.id ?? layout.nodeId
  const known = worker.shared(singleStore)
  known.id ??= await storeIdOf(host.shard(0)!.store)
  return known.id
}

function singleStore(): { id?: string } {
  return {}
}

/**
 * Stops a shard's backup service. At a clean shutdown, `deadline` is set and the rest of the log is archived first. A
 * replica that has transferred its leadership can still archive what it committed.
 */
async function stopService(worker: WorkerContext, service: BackupService, deadline?: AbortSignal): Promise<void> {
  const { id, store } = service.shard
  service.stop()
  await service.schedule.stop()
  if (deadline === undefined || worker.host.shard(id)?.store !== store) return
  try {
    await service.archiveRest(deadline)
  } catch (error) {
    worker.logger.log('warn', `the last writes of shard ${id} were not archived`, error)
  }
}

function metricsOf(services: readonly BackupService[], logs: readonly UnarchivedLog[]): Family[] {
  // Followers report for a leader that has no backup target, or another than theirs.
  const reported = logs.filter(
    ({ shard, isNeglected, backupProblem }) => shard.role === 'leader' || isNeglected || backupProblem,
  )
  const ofLogs = (valueOf: (log: UnarchivedLog) => number): Family['samples'] =>
    reported.map((log) => ({ labels: { shard: String(log.shard.id) }, value: valueOf(log) }))
  const samples = (valueOf: (service: BackupService) => number): Family['samples'] =>
    services.map((service) => ({ labels: { shard: String(service.shard.id) }, value: valueOf(service) }))
  return [
    gauge(
      'orbit_backup_age_seconds',
      'Time since the point up to which the shard is restorable or, while none is known, since this replica took its role.',
      ofLogs(({ shard, progress, startedAt }) => (shard.clock.now() - (progress.time || startedAt)) / 1000),
    ),
    gauge(
      'orbit_backup_restorable_timestamp_seconds',
      'The backup target has every write of the shard before this Unix time. It is 0 while no backup is known.',
      ofLogs(({ progress }) => progress.restorableUpTo / 1000),
    ),
    gauge(
      'orbit_backup_incomplete',
      "1 if this node's backup target lacks an object of the newest backup or what another node has written, or its key was replaced.",
      ofLogs(({ backupProblem }) => Number(backupProblem !== undefined)),
    ),
    gauge(
      'orbit_backup_working',
      '1 if the last archive and the last backup succeeded, otherwise 0. Absent before the first attempt has ended.',
      samples(({ schedule }) => Number(schedule.isWorking)).filter(({ value }) => !Number.isNaN(value)),
    ),
    counter(
      'orbit_backup_failures_total',
      'Backups and log archives that failed.',
      samples(({ failures }) => failures),
    ),
  ]
}
