/**
 * The init container of an etcd pod: writes etcd's configuration, and replaces the member if it has lost its volume.
 *
 * A member with an empty log must not come back under its old id, since it has forgotten its votes and entries.
 */

import { existsSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'

const config = JSON.parse(process.env.MEMBER)
const ownUrl = config['initial-advertise-peer-urls']
const otherUrls = config['initial-cluster']
  .split(',')
  .map((member) => member.split('=')[1])
  .filter((url) => url !== ownUrl)
const requestMsMax = 5000
/** etcd refuses to add a member until the others have been connected for five seconds. */
const attemptsMax = 30

const isNew = existsSync('/data/member/member/wal') || !(await rejoin())
writeFileSync('/data/etcd.json', JSON.stringify({ ...config, 'initial-cluster-state': isNew ? 'new' : 'existing' }))

/** False while the cluster is still forming: no other member answers, or none has seen this one run. */
async function rejoin() {
  for (const url of otherUrls) {
    // The peer port answers even without a majority.
    const members = await request(`${url}/members`).catch(() => undefined)
    const own = members?.find(isOwn)
    if (members === undefined || (own?.name && !own.clientURLs?.length)) continue
    await replaceMember(url.replace(/:2380$/, ':2379'))
    return true
  }
  return false
}

async function replaceMember(url) {
  const call = async (action, body) => request(`${url}/v3/cluster/member/${action}`, body, await logIn(url))
  for (let attempt = 1; ; attempt++) {
    try {
      const own = (await call('list', {})).members.find(isOwn)
      // One without a name was added and has not started yet.
      if (own !== undefined && !own.name) return
      if (own !== undefined) await call('remove', { ID: own.ID })
      await call('add', { peerURLs: [ownUrl] })
      return
    } catch (error) {
      if (attempt === attemptsMax) throw error
      await sleep(1000)
    }
  }
}

/** Resolves to the headers of a request. */
async function logIn(url) {
  try {
    const { token } = await request(`${url}/v3/auth/authenticate`, { name: 'root', password: process.env.PASSWORD })
    return { authorization: token }
  } catch (error) {
    if (error.message.includes('authentication is not enabled')) return {}
    throw error
  }
}

function isOwn({ peerURLs }) {
  return peerURLs.includes(ownUrl)
}

async function request(url, body, headers) {
  const post = body && { method: 'POST', headers, body: JSON.stringify(body) }
  const reply = await fetch(url, { ...post, signal: AbortSignal.timeout(requestMsMax) })
  if (!reply.ok) throw new Error(`${url}: ${await reply.text()}`)
  return reply.json()
}
