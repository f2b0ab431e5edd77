/** Errors of tiering; documented in docs/errors.md. Reads of cold values fail with `engine.cold` and `engine.cold_failed`. */

import { defineErrors } from '@orbitkv/base'

export const tierErrors = defineErrors('tier', {
  not_configured: { retry: 'no', text: 'there is no {tier} tier; set {setting}' },
  not_supported: { retry: 'no', text: 'cannot use tiers in {path}: {reason}' },
  bad_tier: { retry: 'no', text: 'there is no tier {tier}; the tiers are hot, warm and cold' },
})
