/**
 * Keeps an archive's folders from starting with an underscore, which pyarrow and Spark take for hidden. Spec:
 * docs/formats/orders-archive-v4.md
 *
 * Callers use the keys of version 3, and get each file under whichever name it has. Invariant: no file has both names.
 */

import { type ArchiveFiles, getIfPresent } from './directory.ts'

const visible = (key: string): string => key.replace(/^(executions\/)?_/, '$1x_')
const plain = (key: string): string => key.replace(/^(executions\/)?x_/, '$1_')

export function withVisibleFolders(files: ArchiveFiles): ArchiveFiles {
  /** The name for a new file comes first. */
  const namesOf = (key: string): string[] => [...new Set([visible(key), key])]
  return {
    async head(key, options) {
      const [name, other] = namesOf(key)
      return (await files.head(name, options)) ?? (other && files.head(other, options))
    },
    async get(key, options) {
      const [name, other] = namesOf(key)
      if (other === undefined) return files.get(name, options)
      return (await getIfPresent(files, name, options?.signal)) ?? files.get(other, options)
    },
    async put(key, body, options) {
      const [name, other] = namesOf(key)
      const existing = other && (await files.head(other, { signal: options?.signal ?? new AbortController().signal }))
      return files.put(existing === undefined ? name : other, body, options)
    },
    async *list(prefix, options) {
      for (const name of namesOf(prefix)) for await (const key of files.list?.(name, options) ?? []) yield plain(key)
    },
    async delete(key, options) {
      for (const name of namesOf(key)) await files.delete?.(name, options)
    },
    close: () => files.close(),
  }
}
