/**
 * The init container of an etcd pod: writes etcd's certificate and configuration, and replaces the member if it has lost
 * its volume. A member with an empty log must not come back under its old id, since it has forgotten its votes and entries.
 *
 * A member whose volume is from 0.10.0 or earlier has an http:// peer URL, which it changes here. Members that have not yet
 * done so cannot call it then, but it calls them, and etcd sends its log both ways over the calls of one side.
 */

import { once } from 'node:events'
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import * as http from 'node:http'
import * as https from 'node:https'
import { networkInterfaces } from 'node:os'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { issue } from './etcd-certificates.mjs'

const config = JSON.parse(process.env.MEMBER)
const files = config['peer-transport-security']
// A pod that the upgrade has not replaced yet sees this script too. It keeps the configuration that it has.
if (files === undefined) process.exit()

const configFile = '/data/etcd.json'
const ownUrl = config['initial-advertise-peer-urls']
const peers = config['initial-cluster'].split(',').map((member) => member.split('='))
const otherUrls = peers.map(([, url]) => url).filter((url) => url !== ownUrl)
const requestMsMax = 5000
/** etcd refuses to add a member until the others have been connected for five seconds. */
const retryMsMax = 45_000

// etcd checks a caller's address against its certificate. It would otherwise ask DNS, which lags behind a new pod.
const addresses = Object.values(networkInterfaces()).flatMap((list) => list.map(({ address }) => address))
const identity = issue(process.env.PASSWORD, [new URL(ownUrl).hostname, ...addresses])
write(files['trusted-ca-file'], identity.ca)
write(files['cert-file'], identity.cert)
write(files['key-file'], identity.key)

const advertised = existsSync('/data/member/member/wal') ? await resume() : await join()
config['initial-advertise-peer-urls'] = advertised
if (advertised !== ownUrl) {
  config['listen-peer-urls'] = plain(config['listen-peer-urls'])
  // The readiness probe fails without it, which also halts the upgrade.
  delete config['listen-metrics-urls']
  console.error(
    'This member could not move to TLS yet, so its peer port still admits anybody, and the pod will not become ready. ' +
      'Once all members of etcd run, delete this pod. If there are several like it, wait for each to become ready.',
  )
}
write(configFile, JSON.stringify(config))

/** Resolves to the member's peer URL. To change that takes a majority of the others, which may need this one to form. */
async function resume() {
  const hasMoved = existsSync(configFile) && readFileSync(configFile, 'utf8').includes(`"${ownUrl}"`)
  if (hasMoved || otherUrls.length === 0) return ownUrl
  try {
    await retry(async (attempt) => {
      const url = otherUrls[attempt % otherUrls.length]
      const { ID } = (await call(url, 'list')).members.find(isOwn)
      await call(url, 'update', { ID, peerURLs: [ownUrl] })
    })
    return ownUrl
  } catch (error) {
    console.error(error.message)
    return plain(ownUrl)
  }
}

/** Resolves to the member's peer URL. The cluster is still forming if no other member answers, or none has seen this one run. */
async function join() {
  for (const url of otherUrls) {
    // The peer port answers even without a majority.
    const members = await request(`${url}/members`)
      .catch(() => request(`${plain(url)}/members`))
      .catch(() => undefined)
    const own = members?.find(({ peerURLs }) => peerURLs.includes(ownUrl))
    if (members === undefined || (own?.name && !own.clientURLs?.length)) continue
    const joined = await retry(() => replaceMember(url))
    const entries = peers.flatMap(
      ([name, peer]) => joined.find(isAt(peer))?.peerURLs.map((one) => `${name}=${one}`) ?? [],
    )
    config['initial-cluster'] = entries.join()
    config['initial-cluster-state'] = 'existing'
    return joined.find(isOwn).peerURLs[0]
  }
  return ownUrl
}

/** Resolves to the members. */
async function replaceMember(url) {
  const { members } = await call(url, 'list')
  const own = members.find(isOwn)
  // One without a name was added and has not started yet.
  if (own !== undefined && !own.name) return members
  if (own !== undefined) await call(url, 'remove', { ID: own.ID })
  // A leader has to call the new member to send it a snapshot.
  const canAllCall = members.every((one) => one === own || one.peerURLs.some((peer) => peer.startsWith('https:')))
  return (await call(url, 'add', { peerURLs: [canAllCall ? ownUrl : plain(ownUrl)] })).members
}

async function retry(action) {
  const deadlineMs = performance.now() + retryMsMax
  for (let attempt = 0; ; attempt++) {
    try {
      return await action(attempt)
    } catch (error) {
      if (performance.now() >= deadlineMs) throw error
      await sleep(1000)
    }
  }
}

async function call(peerUrl, action, body = {}) {
  const url = plain(peerUrl).replace(/:2380$/, ':2379')
  return request(`${url}/v3/cluster/member/${action}`, body, await logIn(url))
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

function plain(url) {
  return url.replace('https:', 'http:')
}

function isAt(url) {
  return ({ peerURLs }) => peerURLs.map(plain).includes(plain(url))
}

function isOwn(member) {
  return isAt(ownUrl)(member)
}

async function request(url, body, headers) {
  const options = { ...identity, method: body ? 'POST' : 'GET', headers, signal: AbortSignal.timeout(requestMsMax) }
  const sent = (url.startsWith('https:') ? https : http).request(url, options).end(JSON.stringify(body))
  const [reply] = await once(sent, 'response')
  const content = await text(reply)
  if (reply.statusCode !== 200) throw new Error(`${url}: ${content}`)
  return JSON.parse(content)
}

/** The configuration records that the member has moved to TLS, so a crash must not leave half of it. */
function write(path, content) {
  rmSync(`${path}.partial`, { force: true })
  writeFileSync(`${path}.partial`, content, { mode: 0o600, flush: true })
  renameSync(`${path}.partial`, path)
}
