/** Converts a plan to values for the Helm chart in deploy/helm/orbitkv. */

import { GiB } from '@orbitkv/base'
import { headline, type InputFault, type Plan } from '@orbitkv/planner'

const shardsMax = 4096
const replicationFactorMax = 7
const workersMax = 256
/** With two shards per worker, the cluster can double in size and every worker can still lead a shard. */
const shardsPerWorker = 2
const chartBackends: Readonly<Record<string, string>> = {
  mmap: 'mmap',
  lsm: 'lsm_tree',
  rocksdb: 'rocksdb',
  btree: 'btree',
}

/**
 * Builds the Helm values for a plan. Each machine gets one pod, with a worker for each core that the workload needs.
 */
export function helmValues(plan: Plan): { yaml: string } | { fault: InputFault } {
  const figure = (id: string): number => plan.values.get(id) as number
  const refuse = (field: string, value: unknown, fault: string) => ({ fault: { field, value, origin: 'plan', fault } })
  const machines = figure('nodes.chosen')
  const replicas = figure('storage.replicas')
  const workers = Math.max(1, Math.ceil(figure('cpu.cores_needed') / figure('limits.cpu_busy') / machines))
  const backend = chartBackends[plan.inputs.backend]
  if (backend === undefined) return refuse('storage.backend', plan.inputs.backend, 'is not supported by the Helm chart')
  if (replicas > replicationFactorMax)
    return refuse('storage.replicas', replicas, `must be at most ${replicationFactorMax}`)
  if (machines < replicas) return refuse('node.count', machines, 'must be at least storage.replicas')
  if (workers > workersMax) return refuse('node.count', machines, `would need more than ${workersMax} workers per node`)
  if (machines * workers > shardsMax * replicas) {
    const limit = `needs ${machines * workers} workers, but one cluster has replicas for at most ${shardsMax * replicas}`
    return refuse('nodes.chosen', machines, limit)
  }
  // The plan counts the runtime once, but each worker has its own heap.
  const heapsBytes = (workers - 1) * figure('memory.runtime_bytes')
  const memoryGiB = Math.ceil((figure('memory.per_node_bytes') - figure('memory.system_bytes') + heapsBytes) / GiB)
  const diskGiB = Math.max(10, Math.ceil(figure('storage.per_node_bytes') / figure('limits.disk_fill') / GiB))
  const lines = [
    `# ${headline(plan).replace(/[\p{Cc}\p{Zl}\p{Zp}]/gu, ' ')}`,
    `replicaCount: ${machines}`,
    `workers: ${workers}`,
    `replicationFactor: ${replicas}`,
    `shards: ${Math.min(shardsMax, shardsPerWorker * machines * workers)}`,
    'resources:',
    `  requests: { cpu: ${workers}, memory: ${memoryGiB}Gi }`,
    `  limits: { memory: ${memoryGiB}Gi }`,
    `persistence: { size: ${diskGiB}Gi }`,
    `autoscaling: { minReplicas: ${machines}, maxReplicas: ${Math.min(2 * machines, shardsMax * replicas)} }`,
    'config:',
    '  persistence:',
    `    backend: ${backend}`,
    `    mmap: { file_size_gb: ${diskGiB}, max_mapped_size_gb: ${diskGiB} }`,
  ]
  return { yaml: `${lines.join('\n')}\n` }
}
