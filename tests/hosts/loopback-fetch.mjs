/** Preloaded into Next.js, which asks the package registry for newer versions even without telemetry. */

const { fetch } = globalThis
globalThis.fetch = async (input, options) => {
  const { hostname } = new URL(Object(input).url ?? input)
  if (!['', '127.0.0.1', 'localhost'].includes(hostname)) throw new TypeError(`this test does not reach ${hostname}`)
  return fetch(input, options)
}
