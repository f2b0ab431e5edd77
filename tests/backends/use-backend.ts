/** Preloaded with `--import`, it makes `open` of `orbitkv` the one of open-on-backend.ts, so that existing tests run unchanged. */

import { registerHooks } from 'node:module'

const replacement = new URL('open-on-backend.ts', import.meta.url).href

registerHooks({
  resolve(specifier, context, next) {
    const resolved = next(specifier, context)
    // The replacement itself gets the original.
    if (context.parentURL === replacement && specifier === 'orbitkv') {
      return { ...resolved, url: new URL('open.ts', resolved.url).href }
    }
    return resolved.url.endsWith('/apps/orbitkv/src/open.ts') ? { ...resolved, url: replacement } : resolved
  },
})
