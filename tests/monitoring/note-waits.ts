/** Preloaded into a server. It prints the stack of each call that makes the event loop wait for the addon's queue of writes. */

const { dlopen } = process

process.dlopen = (module, ...rest) => {
  dlopen(module, ...rest)
  const holder = module as { exports: Record<string, (...args: unknown[]) => unknown> }
  const addon = holder.exports
  if (!('waitForWrites' in addon)) return
  holder.exports = Object.fromEntries(Object.getOwnPropertyNames(addon).map((name) => [name, addon[name]]))
  for (const name of ['waitForWrites', 'directWait']) {
    holder.exports[name] = (...args) => {
      process.stderr.write(`${JSON.stringify(new Error('the loop waits').stack)}\n`)
      return addon[name](...args)
    }
  }
}
