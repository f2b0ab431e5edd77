/** Reads the settings that follow the question mark of a target. */

/** Returns the settings by their names in code, such as `retryCount` for `retry_count`. They are not validated. */
export function settingsOfQuery(query: string): Record<string, string> {
  const settings: Record<string, string> = {}
  for (const [name, value] of new URLSearchParams(query)) {
    // As in the configuration file, a bare number means seconds.
    const isSeconds = name === 'connection_timeout' && /^\d+$/.test(value)
    settings[name.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())] = isSeconds
      ? `${value}s`
      : value
  }
  return settings
}
