/** The system's Chromium, driven by playwright-core. CHROMIUM names a browser that is not on the PATH. */

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import axe from 'axe-core'
import { type Browser, chromium, type Page } from 'playwright-core'

const onPath = (process.env.PATH ?? '').split(delimiter).map((folder) => join(folder, 'chromium'))
const executablePath = process.env.CHROMIUM ?? onPath.find(existsSync)

export const noChromium = executablePath === undefined && 'chromium is not installed (Debian: chromium)'

export function launch(): Promise<Browser> {
  const flags =
    'disable-gpu disable-quic no-first-run disable-background-networking disable-component-update disable-sync'
  return chromium.launch({ executablePath: executablePath!, args: flags.split(' ').map((flag) => `--${flag}`) })
}

/** `problems` collects script errors, policy violations and requests to other origins. */
export async function openPage(browser: Browser, url: string): Promise<{ page: Page; problems: string[] }> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 860 } })
  const problems: string[] = []
  page.setDefaultTimeout(90_000)
  page.on('pageerror', (error) => problems.push(error.message))
  page.on('console', (message) => /Content Security Policy/.test(message.text()) && problems.push(message.text()))
  page.on('request', (request) => request.url().startsWith(new URL(url).origin) || problems.push(request.url()))
  await page.goto(url)
  return { page, problems }
}

/** Runs all of axe's rules in the light theme, and its contrast rule in the dark one. */
export async function assertAccessible(page: Page): Promise<void> {
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axe.source)
  for (const [colorScheme, options] of [
    ['dark', '{ runOnly: "color-contrast" }'],
    ['light', '{}'],
  ] as const) {
    await page.emulateMedia({ colorScheme })
    const { violations } = await page.evaluate<axe.AxeResults>(`axe.run(${options})`)
    const found = violations.map(({ id, nodes }) => `${colorScheme} ${id}: ${nodes[0].html} ${nodes[0].failureSummary}`)
    assert.deepEqual(found, [])
  }
}
