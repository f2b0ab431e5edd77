/** Warnings about a program's mistakes that cannot be errors, because released programs may rely on the result. */

/** Once this many different warnings have been given, further ones are dropped. */
const warningsMax = 1000
const given = new Set<string>()

/** Emits a process warning, unless the same one was emitted before. A browser shows it in its console. */
export function warnOnce(code: string, message: string): void {
  if (given.has(message) || given.size >= warningsMax) return
  given.add(message)
  const emit = globalThis.process?.emitWarning ?? console.warn
  emit(message, { code })
}
