/** Errors of tiering; documented in docs/errors.md. Reads of cold values fail with `engine.cold` and `engine.cold_failed`. */

import { defineErrors } from '@orbitkv/base'

export const tierErrors = defineErrors('tier', {
  not_configured: { retry: 'no', text: 'there is no {tier} tier; set {setting}' },
  not_supported: { retry: 'no', text: 'cannot use tiers in {path}: {reason}' },
  warm_missing: {
    retry: 'later',
    text: '{file} links to {target}, whose directory is missing; mount the warm tier, or restore a backup if it is lost',
  },
  wrong_bucket: {
    retry: 'no',
    text: 'the cold tier lacks the object {object}, which {path} points to; set the earlier bucket again, or copy its objects over',
  },
  no_trace: {
    retry: 'no',
    text: '{where} has no trace of {path}, so no key was deleted; check the cold target, and if the bucket is really gone, add --bucket-lost or bucketLost',
  },
  bad_claim: {
    retry: 'later',
    text: '{key} in {where} is damaged ({reason}), so no cold object is deleted; open its store, which rewrites it, or delete it if that store is gone',
  },
  bad_tier: { retry: 'no', text: 'there is no tier {tier}; the tiers are hot, warm and cold' },
})
