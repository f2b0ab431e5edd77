/** Errors of actors; documented in docs/errors.md. */

import { defineErrors } from '@orbitkv/base'
import { argumentErrors } from './argument-errors.ts'

export const actorErrors = defineErrors('actors', {
  ...argumentErrors.specs,
  bad_definition: { retry: 'no', text: 'invalid definition of actor type {type}: {problem}' },
  bad_module: { retry: 'no', text: 'cannot load actors from {path}: {problem}' },
  invalid: { retry: 'no', text: '{what} does not match its schema: {issue}' },
  method_failed: { retry: 'no', text: '{method} of {actor} failed: {reason}' },
  deadline_exceeded: {
    retry: 'no',
    text: '{method} of {actor} did not finish within {timeoutMs} ms; its changes were discarded',
  },
  deadlock: {
    retry: 'no',
    text: 'deadlock: {cycle}; use ctx.send, or make one of these methods reentrant and let it make its changes after the call',
  },
  conflict: {
    retry: 'no',
    text: 'reentrant {method} of {actor} made changes, then waited while another call made its own; make changes after the last wait',
  },
  read_only: {
    retry: 'no',
    text: 'shared method {method} of {actor} may not {what}; do that in a method that is not shared; nothing was changed',
  },
  call_ended: { retry: 'no', text: 'the context of {method} of {actor} was used after the call had ended' },
  idempotency_mismatch: { retry: 'no', text: 'this idempotency key was already used for a different call to {actor}' },
  newer_state: {
    retry: 'no',
    text: 'the state of {actor} has version {found}, but its definition has version {known}; run the newer definition',
  },
  no_migration: { retry: 'no', text: 'the state of {actor} has version {found}, and there is no migration to {to}' },
  bad_migration: {
    retry: 'no',
    text: 'migration {to} of {actor} returned nothing; the stored state is unchanged; return the new state',
  },
  missing_property: {
    retry: 'no',
    text: 'the state of {actor} was stored before 0.12.0 and lacks {properties}, which a deploy may have added or a call removed; it is unchanged; raise version to {to} and add the migration {migration}, where VALUE is the initial value, or undefined to leave the property out',
  },
  mailbox_full: { retry: 'later', text: '{max} calls are waiting for {actor}; the call was not run' },
  busy: { retry: 'later', text: '{actor} stayed busy for {timeoutMs} ms, so the call was not run: {reason}' },
  out_of_order: { retry: 'later', text: 'an earlier call of this caller to {actor} has not run; the call was not run' },
  outbox_full: { retry: 'later', text: '{actor} has {max} undelivered messages; nothing was changed' },
  overloaded: { retry: 'later', text: 'the shard has reached its limit of {max} {what}; the request was not run' },
  message_expired: { retry: 'no', text: 'the delivery to {actor} was not confirmed within {days} days' },
  events_expired: { retry: 'no', text: 'some events of {actor} after {from} are no longer kept; subscribe from now' },
  dead_letter: { retry: 'no', text: '{actor} gave up the {source}: {reason}' },
  crashed: { retry: 'no', text: '{method} of {actor} ended the process that ran it: {reason}' },
  interrupted: { retry: 'no', text: '{method} of {actor} was interrupted: {reason}' },
  cancelled: { retry: 'no', text: '{method} of {actor} was cancelled; its changes were discarded' },
  step_failed: { retry: 'no', text: 'step {step} of {actor} failed: {reason}' },
  diverged: {
    retry: 'no',
    text: 'run {run} of {actor} recorded {recorded}, but its code now reaches {found}; deploy code with the same steps, and retry the run',
  },
  lost_variable: {
    retry: 'no',
    text: 'run {run} of {actor} cannot go on, since a replay skips step {step}, which changes the variable {name}; return the value from the step instead, and start the run anew',
  },
  entangled_steps: {
    retry: 'no',
    text: 'step {step} of {actor} made changes and then failed beside other steps, so the changes of all were discarded; make changes after the step, and retry the run: {reason}',
  },
  signals_dropped: { retry: 'no', text: 'run {run} of {actor} ended without taking its signal {name}' },
  call_in_doubt: {
    retry: 'no',
    text: 'run {run} of {actor} was interrupted after {call}, and would now repeat it with other arguments; check whether it took effect, then cancel the run, or retry it to make the new call',
  },
  stale_retry: {
    retry: 'no',
    text: 'the retry of run {run} of {actor} is refused: {reason}; check whether its work was already done, then cancel the run or force the retry',
  },
  compensation_refused: {
    retry: 'no',
    text: 'run {run} of {actor} was cancelled, so {entry} did not begin; to compensate, give it cancellable: false, and retry the run',
  },
  cancel_too_late: {
    retry: 'no',
    text: '{method} of {actor} waited for run {run}, which ended before it could be cancelled; to cancel during a step, use a synchronous method that changes nothing else, and list it as shared if the run is exclusive or reentrant',
  },
  run_cancelled: { retry: 'no', text: 'run {run} of {actor} was cancelled; its finished steps remain' },
  run_exists: { retry: 'no', text: '{actor} has an unfinished run {run}; nothing was changed' },
  run_failed: {
    retry: 'no',
    text: '{actor} has a failed run {run}; retry it, or start it with replace: true; nothing was changed',
  },
  run_replaced: {
    retry: 'no',
    text: 'a new run has replaced the failed run {run} of {actor}, and may repeat its steps',
  },
  work_dropped: { retry: 'no', text: '{method} of {actor} ended without awaiting {what}' },
  no_such_run: { retry: 'no', text: '{actor} has no run {run}; nothing was changed' },
  still_running: {
    retry: 'no',
    text: 'the call continues as run {run} of {actor}; repeat it with the same idempotency key to get its result',
  },
  not_deployed: {
    retry: 'later',
    text: 'the node of {actor} does not have the method {method} yet; the call was not run',
  },
  not_running: { retry: 'later', text: 'the process for actor code could not start: {reason}; the call was not run' },
  still_hosted: { retry: 'no', text: 'actor type {type} is still hosted; remove it from the module before purging it' },
  unauthenticated: { retry: 'no', text: '{actor} refused the caller: {reason}' },
  auth_unavailable: {
    retry: 'later',
    text: '{actor} cannot authenticate callers at the moment; the request was not run',
  },
  forbidden: { retry: 'no', text: '{actor} denied access: {reason}' },
  disconnected: { retry: 'no', text: '{actor} ended the connection: {reason}' },
  internal: { retry: 'no', text: '{what} is internal: only actors can call it' },
  not_connected: { retry: 'later', text: 'the connection to {actor} has ended; connect again' },
  not_settled: { retry: 'no', text: 'the actors of the test were still busy after {timeoutMs} ms of real time' },
  not_hosted: { retry: 'no', text: 'the server hosts no actors; start it with --actors FILE' },
  no_owner: {
    retry: 'later',
    text: 'no process serves the actors in {path}: {reason}; the request was not run',
  },
  not_reloadable: { retry: 'no', text: 'these actors are part of an application, so deploy or restart it instead' },
  closed: { retry: 'no', text: 'the actors are closed' },
})
