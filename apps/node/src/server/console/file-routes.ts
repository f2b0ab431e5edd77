/** Serves the console's static files. They contain no data, so they need no login. */

import { createHash } from 'node:crypto'
import { gzipSync } from 'node:zlib'
import { consoleFiles, contentTypes } from '@orbitkv/console'
import { type Route, route } from '@orbitkv/http'

interface File {
  readonly plain: Uint8Array
  readonly gzip: Uint8Array
  readonly etag: string
}

/**
 * The Content-Security-Policy. Even if stored text were rendered as markup, it could not run a script or reach another
 * host.
 */
const securityPolicy =
  "default-src 'self'; base-uri 'none'; object-src 'none'; form-action 'none'; frame-ancestors 'none'"

export function fileRoutes(): Route[] {
  let files: Promise<Map<string, File>> | undefined
  return Object.entries(contentTypes).map(([name, contentType]) =>
    route({
      method: 'GET',
      path: name === 'index.html' ? '/' : `/${name}`,
      name: `console_${name.split('.')[1]}`,
      summary: `Get the web console's ${name}`,
      isPublic: true,
      reply: 'bytes',
      async handle({ headers, replyHeaders }) {
        files ??= loadFiles()
        const { plain, gzip, etag } = (await files).get(name) as File
        Object.assign(replyHeaders, {
          'content-type': contentType,
          'content-security-policy': securityPolicy,
          'cache-control': 'no-cache',
          vary: 'accept-encoding',
          etag,
        })
        if (headers['if-none-match'] === etag) return { bytes: null, status: 304 }
        if (!/\bgzip\b/.test(String(headers['accept-encoding']))) return { bytes: plain }
        replyHeaders['content-encoding'] = 'gzip'
        return { bytes: gzip }
      },
    }),
  )
}

async function loadFiles(): Promise<Map<string, File>> {
  const files = Object.entries(await consoleFiles()).map(([name, plain]) => {
    const etag = `W/"${createHash('sha256').update(plain).digest('base64url')}"`
    return [name, { plain, gzip: gzipSync(plain), etag }] as const
  })
  return new Map(files)
}
