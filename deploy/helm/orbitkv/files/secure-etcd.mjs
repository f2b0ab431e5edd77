/**
 * Makes the etcd of the chart or the Compose file require the nodes' password. It changes nothing once that is so.
 *
 * Nodes without the password lose their coordinator then. A StatefulSet updates its first pod last, so only that pod does it.
 */

import { setTimeout as sleep } from 'node:timers/promises'

const { ORBIT_NODE_ID: pod, ORBIT_CLUSTER_COORDINATOR_PASSWORD: password, ETCD_URLS } = process.env
const urls = ETCD_URLS.split(',')
const requestMsMax = 5000
const attemptsMax = 120

for (let attempt = 1; pod === undefined || pod.endsWith('-0'); attempt++) {
  try {
    await secure(urls[attempt % urls.length])
    break
  } catch (error) {
    if (attempt === attemptsMax) throw error
    await sleep(1000)
  }
}

async function secure(url) {
  const call = async (path, body, harmless) => {
    const request = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(requestMsMax) }
    const reply = await fetch(`${url}/v3/auth/${path}`, request)
    const text = await reply.text()
    if (!reply.ok && !harmless?.test(text)) throw new Error(`${url}: ${text}`)
    return reply.ok
  }
  const name = 'root'
  if (await call('authenticate', { name, password }, /authentication is not enabled/)) return
  if (!(await call('user/add', { name, password }, /already exists/))) await call('user/changepw', { name, password })
  await call('role/add', { name }, /already exists/)
  await call('user/grant', { user: name, role: name })
  await call('enable', {})
}
