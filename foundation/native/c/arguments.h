/**
 * Argument parsing and error helpers for all functions of the addon.
 *
 * Invariants: an invalid argument throws a TypeError that names it (code ERR_ORBITKV_ARGUMENT). A failed system call
 * throws an Error shaped like Node's own (code such as ENOSPC, errno, syscall). Neither aborts the process. A helper that
 * returns false has already thrown, and its caller must return NULL immediately.
 */
#ifndef ORBITKV_ARGUMENTS_H
#define ORBITKV_ARGUMENTS_H

#include <node_api.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** The largest exact JavaScript integer, and so the largest file offset. */
#define SAFE_INTEGER_MAX 9007199254740991.0

struct bytes {
  uint8_t *data;
  size_t length;
};

/** Reads exactly `count` arguments. Missing ones are undefined and fail their type check. */
static inline bool read_arguments(napi_env env, napi_callback_info info, size_t count, napi_value *values) {
  size_t given = count;
  return napi_get_cb_info(env, info, &given, values, NULL, NULL) == napi_ok;
}

static inline napi_value number_value(napi_env env, double number) {
  napi_value result;
  return napi_create_double(env, number, &result) == napi_ok ? result : NULL;
}

void throw_argument(napi_env env, const char *name, const char *expected);
/** Throws a Node-style system error for the errno value `number`. */
void throw_system(napi_env env, const char *operation, int number);
/** Creates the same error as throw_system without throwing it, to reject a promise. Returns NULL on failure. */
napi_value make_system_error(napi_env env, const char *operation, int number);

/** Resolves a promise if `error` is 0, and otherwise rejects it with the system error for that errno value. */
void settle_system_call(napi_env env, napi_deferred deferred, const char *operation, int error);
/** Reports an unexpected Node-API failure. An already pending exception is kept. */
void throw_internal(napi_env env, const char *what);

/** Reads an integer argument in [0, max]. */
static inline bool read_integer(napi_env env, napi_value value, const char *name, double max, int64_t *out) {
  double number;
  if (napi_get_value_double(env, value, &number) == napi_ok && number >= 0 && number <= max) {
    int64_t whole = (int64_t)number;
    if ((double)whole == number) {
      *out = whole;
      return true;
    }
  }
  throw_argument(env, name, "a whole number in its range");
  return false;
}

static inline bool read_descriptor(napi_env env, napi_value value, int *out) {
  int64_t number;
  if (!read_integer(env, value, "fd", INT32_MAX, &number)) return false;
  *out = (int)number;
  return true;
}

/** Reads a Uint8Array or Buffer argument. */
static inline bool read_bytes(napi_env env, napi_value value, const char *name, struct bytes *out) {
  napi_typedarray_type type;
  void *data;
  if (napi_get_typedarray_info(env, value, &type, &out->length, &data, NULL, NULL) == napi_ok &&
      type == napi_uint8_array) {
    out->data = data;
    return true;
  }
  throw_argument(env, name, "a Uint8Array");
  return false;
}

static inline bool read_buffer(napi_env env, napi_value value, struct bytes *out) {
  void *data;
  if (napi_get_arraybuffer_info(env, value, &data, &out->length) == napi_ok) {
    out->data = data;
    return true;
  }
  throw_argument(env, "buffer", "an ArrayBuffer");
  return false;
}

/** Also takes a DataView of a SharedArrayBuffer, whose memory Node-API shows only through a view. */
static inline bool read_memory(napi_env env, napi_value value, struct bytes *out) {
  void *data;
  napi_value buffer;
  bool is_plain;
  if (napi_get_dataview_info(env, value, &out->length, &data, &buffer, NULL) != napi_ok ||
      napi_is_arraybuffer(env, buffer, &is_plain) != napi_ok || is_plain) {
    return read_buffer(env, value, out);
  }
  out->data = data;
  return true;
}

/** Reads the `start` and `length` arguments of a span, which must lie within `bytes`. */
static inline bool read_span(napi_env env, napi_value start_value, napi_value length_value, const struct bytes *bytes,
                             size_t *start, size_t *length) {
  int64_t number;
  if (!read_integer(env, start_value, "start", (double)bytes->length, &number)) return false;
  *start = (size_t)number;
  if (!read_integer(env, length_value, "length", (double)(bytes->length - *start), &number)) return false;
  *length = (size_t)number;
  return true;
}

#endif
