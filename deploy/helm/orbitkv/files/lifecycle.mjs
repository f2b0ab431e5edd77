/**
 * The hooks of a node's pod. `start` is its init container, and `stop` its preStop hook.
 *
 * A pod drains only when the StatefulSet has shrunk below its ordinal; a restart keeps its replicas. Nothing here
 * deletes data, and a pod that returns after a scale-in takes replicas again.
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { json } from 'node:stream/consumers'

const { ORBIT_NODE_ID: pod, NAMESPACE, MACHINE, ZONE_LABEL, DRAIN_SECONDS } = process.env
const { RESTORE_FROM, RESTORE_AT, RESTORE_STORE, RESTORE_TAKE_OVER } = process.env
const drainedMarker = '/data/drained'
const requestMsMax = 10_000

await { start, stop }[process.argv[2]]()

async function start() {
  const zone = ZONE_LABEL && (await kubernetes(`/api/v1/nodes/${MACHINE}`)).metadata.labels?.[ZONE_LABEL]
  process.env.ORBIT_NODE_ZONE = zone || MACHINE.slice(0, 128)
  writeFileSync('/tmp/zone', process.env.ORBIT_NODE_ZONE)
  if (RESTORE_FROM && !existsSync('/data/orbit/cluster/node.json')) await restore()
  if (!existsSync(drainedMarker)) return
  // A pod may have been scaled in before it joined.
  await orbit(['cluster', 'drain', pod, '--undo'], 'cluster.no_such_node')
  rmSync(drainedMarker)
}

/** Every pod restores its own shards, and resumes if it is restarted. A cluster that has another origin is left alone. */
async function restore() {
  const flags = [...(RESTORE_AT ? ['--at', RESTORE_AT] : []), ...(RESTORE_STORE ? ['--store', RESTORE_STORE] : [])]
  if (RESTORE_TAKE_OVER) flags.push('--take-over')
  await orbit(['restore', '--cluster', '--from', RESTORE_FROM, ...flags], 'node.cluster_exists')
}

async function stop() {
  const [, set, ordinal] = /^(.+)-(\d+)$/.exec(pod)
  const { spec } = await kubernetes(`/apis/apps/v1/namespaces/${NAMESPACE}/statefulsets/${set}/scale`)
  // Scaling to zero stops the cluster, and leaves nowhere to move to.
  if (!spec.replicas || Number(ordinal) < spec.replicas) return
  writeFileSync(drainedMarker, '')
  await orbit(['cluster', 'drain', pod, '--wait', `${DRAIN_SECONDS}s`], 'cluster.no_such_node')
}

/** Ends the hook if the command fails with any other error than `harmlessCode`. */
async function orbit(args, harmlessCode) {
  const child = spawn('orbit', args, { stdio: ['ignore', 'inherit', 'pipe'] })
  let end = ''
  child.stderr.on('data', (text) => {
    process.stderr.write(text)
    end = (end + text).slice(-4096)
  })
  const [code] = await once(child, 'close')
  if (code !== 0 && !end.includes(harmlessCode)) process.exit(1)
}

async function kubernetes(path) {
  const request = get({
    host: process.env.KUBERNETES_SERVICE_HOST,
    port: process.env.KUBERNETES_SERVICE_PORT,
    path,
    ca: readFileSync('/etc/orbit/account/ca.crt'),
    headers: { authorization: `Bearer ${readFileSync('/etc/orbit/account/token', 'utf8')}` },
    signal: AbortSignal.timeout(requestMsMax),
  })
  const [response] = await once(request, 'response')
  const body = await json(response)
  if (response.statusCode !== 200) throw new Error(`GET ${path}: ${body.message}`)
  return body
}
