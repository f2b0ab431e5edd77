/** Implements etcd's `/health`, `/livez` and `/readyz` endpoints, including their query parameters. */

import type { Probe, ProbeReply } from '@orbitkv/grpc'
import type { Backend } from './backend.ts'

/** Resolves to a description of the problem, or to undefined if the check passes. */
type Check = () => Promise<string | undefined>

/** Timeout for the read that a probe makes. The value is the same as in etcd. */
const probeMs = 7000
const listAlarms = { action: 'GET', alarm: 'NONE', memberID: 0n } as const

export function healthProbes(backend: Backend): [path: string, Probe][] {
  const problemOf = (call: Promise<unknown>): Promise<string | undefined> =>
    call.then(
      () => undefined,
      (error: Error) => error.message,
    )
  const serializable_read: Check = () => problemOf(backend.callReplica('header', {}, 'server'))
  const linearizable_read: Check = async () =>
    backend.members.hasLeader ? problemOf(backend.call('header', {}, 'server', probeMs)) : 'etcdserver: no leader'
  const data_corruption: Check = async () =>
    (await alarmsOf(backend, true).catch((): string[] => [])).includes('CORRUPT')
      ? 'alarm activated: CORRUPT'
      : undefined
  const health: Probe = async (query) => {
    const reason = await healthProblem(backend, query)
    return { status: reason === '' ? 200 : 503, body: { health: String(reason === ''), reason } }
  }
  return [
    ['/health', health],
    ...checkProbes('/livez', { serializable_read }),
    ...checkProbes('/readyz', { data_corruption, serializable_read, linearizable_read }),
  ]
}

/**
 * Returns why the server is unhealthy, or an empty string if there is a leader and no alarm. `serializable=true` skips
 * the leader check, and `exclude` names an alarm to ignore.
 */
export async function healthProblem(backend: Backend, query: URLSearchParams = new URLSearchParams()): Promise<string> {
  const isSerializable = query.get('serializable') === 'true'
  if (!isSerializable && !backend.members.hasLeader) return 'RAFT NO LEADER'
  try {
    const alarms = (await alarmsOf(backend, isSerializable)).filter((alarm) => !query.has('exclude', alarm))
    return alarms.map((alarm) => `ALARM ${alarm}`).join(', ')
  } catch (error) {
    return isSerializable ? `RANGE ERROR:${(error as Error).message}` : 'RAFT NO LEADER'
  }
}

async function alarmsOf(backend: Backend, isSerializable: boolean): Promise<string[]> {
  const { alarms } = await (isSerializable
    ? backend.callReplica('alarm', listAlarms, 'server')
    : backend.call('alarm', listAlarms, 'server', probeMs))
  return alarms.map(({ alarm }) => String(alarm))
}

/** Serves `root`, which runs all checks except those named by `exclude`, and a path below it for each check. */
function checkProbes(root: string, checks: Readonly<Record<string, Check>>): [string, Probe][] {
  async function run(names: readonly string[], query: URLSearchParams): Promise<ProbeReply> {
    const problems = await Promise.all(names.map((name) => checks[name]!()))
    const lines = names.map((name, i) => (problems[i] ? `[-]${name} failed: ${problems[i]}\n` : `[+]${name} ok\n`))
    if (problems.some(Boolean)) return { status: 503, text: lines.join('') }
    return { status: 200, text: `${query.has('verbose') ? lines.join('') : ''}ok\n` }
  }
  const names = Object.keys(checks)
  const all: Probe = (query) =>
    run(
      names.filter((name) => !query.has('exclude', name)),
      query,
    )
  return [[root, all], ...names.map((name): [string, Probe] => [`${root}/${name}`, (query) => run([name], query)])]
}
