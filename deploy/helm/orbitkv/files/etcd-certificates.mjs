/**
 * Issues the certificate by which an etcd member knows the others.
 *
 * Every pod derives the same authority from etcd's password, so the chart stores no key and renders the same each time.
 * Nothing expires, since nothing would renew it while a pod runs. Node cannot create certificates, hence the DER.
 */

import {
  createECDH,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  scryptSync,
  sign,
  X509Certificate,
} from 'node:crypto'
import { isIP, isIPv4 } from 'node:net'

const sequence = (...parts) => der(0x30, ...parts)
const oid = (hex) => der(0x06, Buffer.from(hex, 'hex'))
const extension = (id, value) => sequence(oid(id), der(0x04, value))
const commonName = (name) => sequence(der(0x31, sequence(oid('550403'), der(0x0c, name))))
const ecdsaWithSha256 = sequence(oid('2a8648ce3d040302'))
const always = sequence(der(0x17, '700101000000Z'), der(0x18, '99991231235959Z'))
const authorityName = commonName('orbitkv etcd authority')

/** Returns PEM. `names` are host names and addresses. */
export function issue(password, names) {
  const authority = authorityKey(password)
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const isAuthority = extension('551d13', sequence(der(0x01, [0xff])))
  const alternatives = names.map((name) => (isIP(name) ? der(0x87, addressBytes(name)) : der(0x82, name)))
  const hasNames = extension('551d11', sequence(...alternatives))
  return {
    ca: certificate(authority, authorityName, authority, isAuthority),
    cert: certificate(authority, commonName('orbitkv etcd member'), privateKey, hasNames),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  }
}

/** Members of different releases must derive the same key. scrypt slows down guessing the password from a certificate. */
function authorityKey(password) {
  const secret = scryptSync(password, 'orbitkv etcd authority', 32)
  const curve = createECDH('prime256v1').setPrivateKey(secret)
  const point = curve.getPublicKey()
  const [d, x, y] = [secret, point.subarray(1, 33), point.subarray(33)].map((bytes) => bytes.toString('base64url'))
  return createPrivateKey({ format: 'jwk', key: { kty: 'EC', crv: 'P-256', d, x, y } })
}

function certificate(authority, subject, key, purpose) {
  const version3 = der(0xa0, der(0x02, [2]))
  const serial = der(0x02, [1], randomBytes(15))
  const publicKey = createPublicKey(key).export({ type: 'spki', format: 'der' })
  const extensions = der(0xa3, sequence(purpose))
  const body = sequence(version3, serial, ecdsaWithSha256, authorityName, always, subject, publicKey, extensions)
  const signature = der(0x03, [0], sign('sha256', body, authority))
  return new X509Certificate(sequence(body, ecdsaWithSha256, signature)).toString()
}

function addressBytes(address) {
  if (isIPv4(address)) return address.split('.').map(Number)
  const [head, tail = []] = address.split('::').map((half) => half.split(':').filter(Boolean))
  const groups = [...head, ...Array(8 - head.length - tail.length).fill(''), ...tail]
  return Buffer.from(groups.map((group) => group.padStart(4, '0')).join(''), 'hex')
}

function der(tag, ...parts) {
  const content = Buffer.concat(parts.map((part) => Buffer.from(part)))
  const { length } = content
  const size = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff]
  return Buffer.concat([Buffer.from([tag, ...size]), content])
}
