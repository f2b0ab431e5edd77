/** The console's static files, for the HTTP server. */

import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'

export const contentTypes = {
  'index.html': 'text/html; charset=utf-8',
  'console.js': 'text/javascript; charset=utf-8',
  'console.css': 'text/css; charset=utf-8',
  'icon.svg': 'image/svg+xml',
} as const

export type ConsoleFiles = Readonly<Record<string, Uint8Array>>

/** A checkout bundles the sources, so it needs no build step and never serves an outdated bundle. */
export async function consoleFiles(): Promise<ConsoleFiles> {
  const bundler = new URL('../web/bundle.mjs', import.meta.url)
  if (existsSync(bundler)) return (await import(bundler.href)).bundle()
  const read = async (name: string) => [name, await readFile(new URL(`../build/${name}`, import.meta.url))]
  return Object.fromEntries(await Promise.all(Object.keys(contentTypes).map(read)))
}
