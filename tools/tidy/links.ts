/** Checks the links of Markdown files, in the repository and in the installed package. */

import { posix } from 'node:path'
import type { SourceFile } from './repository.ts'

/** Finds broken relative links. `exists` takes a path relative to the root. */
export function checkLinks(files: readonly SourceFile[], exists: (path: string) => boolean): string[] {
  const textOf = new Map(files.map(({ path, text }) => [path, text]))
  return files
    .filter(({ path }) => path.endsWith('.md'))
    .flatMap(({ path, text }) =>
      linksIn(text).flatMap((link) => {
        const [relative = '', anchor] = link.split('#')
        const target = relative === '' ? path : posix.join(posix.dirname(path), relative)
        if (!exists(target)) return [`${path}: links to ${link}, which does not exist`]
        const targetText = textOf.get(target)
        if (anchor === undefined || targetText === undefined || anchorsIn(targetText).has(anchor)) return []
        return [`${path}: links to ${link}, but ${target} has no such heading`]
      }),
    )
}

/** Relative links outside code. */
function linksIn(markdown: string): string[] {
  const prose = markdown.replace(/^(```|~~~)[\s\S]*?^\1/gm, '').replace(/`[^`\n]*`/g, '')
  const links = [...prose.matchAll(/\]\(<?([^)\s>]+)>?[^)]*\)|^\[[^\]]+\]:\s*(\S+)/gm)]
  return links.map((match) => match[1] ?? match[2] ?? '').filter((link) => !/^([a-z+]+:|\/\/)/.test(link))
}

/** GitHub's anchors for the headings: lower case, spaces replaced with hyphens, punctuation dropped. */
function anchorsIn(markdown: string): Set<string> {
  const headings = [...markdown.matchAll(/^#{1,6}\s+(.+?)\s*#*$/gm)].map((match) => match[1] ?? '')
  return new Set(
    headings.map((text) =>
      text
        .toLowerCase()
        .replace(/[^\p{L}\p{N}\s_-]/gu, '')
        .replaceAll(' ', '-'),
    ),
  )
}
