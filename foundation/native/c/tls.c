/**
 * Server-side TLS between memory buffers: ciphertext ("sealed" bytes) in and plaintext out, and the reverse. No socket
 * I/O.
 *
 * It uses the OpenSSL bundled with Node. Its symbols are resolved at run time, so the addon also loads without them;
 * tls_ready then returns false and the other functions throw.
 *
 * Invariants: a session reads the caller's bytes only during a call, and consumes all of them. Output produced outside a
 * send (handshake messages, alerts) is buffered until the next send. A session belongs to one thread and is freed when
 * that thread exits.
 */

#define _GNU_SOURCE

#include "arguments.h"
#include "functions.h"

#ifndef _WIN32
#include <dlfcn.h>
#endif
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

/* Declarations from OpenSSL 3, whose headers are not always installed with Node-API's. */
typedef struct ssl_st SSL;
typedef struct ssl_ctx_st SSL_CTX;
typedef struct bio_st BIO;
typedef struct bio_method_st BIO_METHOD;
typedef struct ssl_method_st SSL_METHOD;
typedef struct x509_st X509;
typedef struct x509_store_st X509_STORE;
typedef struct evp_pkey_st EVP_PKEY;
typedef int password(char *, int, int, void *);

enum {
  OPENSSL_MAJOR = 3,
  BIO_SOURCE_SINK = 0x0400,
  BIO_READ_AGAIN = 0x01 | 0x08,
  BIO_RETRY_FLAGS = 0x0f,
  BIO_FLUSH = 11,
  SSL_SET_MODE = 33,
  SSL_SET_SESSION_CACHE = 44,
  SSL_ADD_CHAIN_CERTIFICATE = 89,
  SSL_SET_VERSION_MIN = 123,
  TLS_1_2 = 0x0303,
  SSL_RELEASE_BUFFERS = 0x10,
  SSL_WANT_READ = 2,
  SSL_ZERO_RETURN = 6,
  SSL_VERIFY_PEER = 1,
  SSL_VERIFY_NEEDED = 2,
};
#define SSL_SERVER_CHOOSES_CIPHER ((uint64_t)1 << 22)
#define SSL_NO_RENEGOTIATION ((uint64_t)1 << 30)

#define OPENSSL_FUNCTIONS(each)                                                           \
  each(unsigned, OPENSSL_version_major, (void))                                           \
  each(void, ERR_clear_error, (void))                                                     \
  each(unsigned long, ERR_peek_error, (void))                                             \
  each(const char *, ERR_reason_error_string, (unsigned long))                            \
  each(BIO_METHOD *, BIO_meth_new, (int, const char *))                                   \
  each(int, BIO_meth_set_read, (BIO_METHOD *, int (*)(BIO *, char *, int)))               \
  each(int, BIO_meth_set_write, (BIO_METHOD *, int (*)(BIO *, const char *, int)))        \
  each(int, BIO_meth_set_ctrl, (BIO_METHOD *, long (*)(BIO *, int, long, void *)))        \
  each(BIO *, BIO_new, (const BIO_METHOD *))                                              \
  each(BIO *, BIO_new_mem_buf, (const void *, int))                                       \
  each(int, BIO_free, (BIO *))                                                            \
  each(void, BIO_set_init, (BIO *, int))                                                  \
  each(void, BIO_set_data, (BIO *, void *))                                               \
  each(void *, BIO_get_data, (BIO *))                                                     \
  each(void, BIO_set_flags, (BIO *, int))                                                 \
  each(void, BIO_clear_flags, (BIO *, int))                                               \
  each(X509 *, PEM_read_bio_X509, (BIO *, X509 **, password *, void *))                   \
  each(EVP_PKEY *, PEM_read_bio_PrivateKey, (BIO *, EVP_PKEY **, password *, void *))     \
  each(void, X509_free, (X509 *))                                                         \
  each(void, EVP_PKEY_free, (EVP_PKEY *))                                                 \
  each(int, X509_STORE_add_cert, (X509_STORE *, X509 *))                                  \
  each(const SSL_METHOD *, TLS_server_method, (void))                                     \
  each(SSL_CTX *, SSL_CTX_new, (const SSL_METHOD *))                                      \
  each(void, SSL_CTX_free, (SSL_CTX *))                                                   \
  each(long, SSL_CTX_ctrl, (SSL_CTX *, int, long, void *))                                \
  each(uint64_t, SSL_CTX_set_options, (SSL_CTX *, uint64_t))                              \
  each(int, SSL_CTX_set_cipher_list, (SSL_CTX *, const char *))                           \
  each(int, SSL_CTX_set_ciphersuites, (SSL_CTX *, const char *))                          \
  each(int, SSL_CTX_set_session_id_context, (SSL_CTX *, const unsigned char *, unsigned)) \
  each(void, SSL_CTX_set_verify, (SSL_CTX *, int, void *))                                \
  each(int, SSL_CTX_add_client_CA, (SSL_CTX *, X509 *))                                   \
  each(int, SSL_CTX_use_certificate, (SSL_CTX *, X509 *))                                 \
  each(int, SSL_CTX_use_PrivateKey, (SSL_CTX *, EVP_PKEY *))                              \
  each(X509_STORE *, SSL_CTX_get_cert_store, (const SSL_CTX *))                           \
  each(SSL *, SSL_new, (SSL_CTX *))                                                       \
  each(void, SSL_free, (SSL *))                                                           \
  each(void, SSL_set_bio, (SSL *, BIO *, BIO *))                                          \
  each(void, SSL_set_accept_state, (SSL *))                                               \
  each(int, SSL_read, (SSL *, void *, int))                                               \
  each(int, SSL_write, (SSL *, const void *, int))                                        \
  each(int, SSL_has_pending, (const SSL *))                                               \
  each(int, SSL_get_error, (const SSL *, int))                                            \
  each(int, SSL_is_init_finished, (const SSL *))                                          \
  each(int, SSL_shutdown, (SSL *))

#define POINTER(result, name, parameters) result(*name) parameters;
static struct { OPENSSL_FUNCTIONS(POINTER) } openssl;

/** The limit on buffered output; larger than any handshake. */
#define WAITING_BYTES_MAX (1 << 20)
/** The largest TLS record. All but one of its bytes may have arrived in earlier calls. */
#define RECORD_BYTES_MAX (16384 + 256 + 5)

struct session {
  SSL *ssl;
  uint32_t slot;
  /** The caller's unconsumed ciphertext, during tls_receive. */
  const uint8_t *input;
  size_t input_length;
  /** The destination of ciphertext, during tls_send. */
  uint8_t *target;
  size_t target_room;
  size_t target_length;
  uint8_t *waiting;
  size_t waiting_length;
};

/** A session id is an index into this table, so an invalid id is an argument error and not a wild pointer. */
static _Thread_local struct {
  struct session **slots;
  uint32_t count;
  bool has_hook;
} sessions;

static BIO_METHOD *method;
static pthread_once_t once = PTHREAD_ONCE_INIT;

static int give_input(BIO *bio, char *into, int length) {
  struct session *session = openssl.BIO_get_data(bio);
  openssl.BIO_clear_flags(bio, BIO_RETRY_FLAGS);
  if (session->input_length == 0) {
    openssl.BIO_set_flags(bio, BIO_READ_AGAIN);
    return -1;
  }
  size_t taken = (size_t)length < session->input_length ? (size_t)length : session->input_length;
  memcpy(into, session->input, taken);
  session->input += taken;
  session->input_length -= taken;
  return (int)taken;
}

static int take_output(BIO *bio, const char *from, int length) {
  struct session *session = openssl.BIO_get_data(bio);
  openssl.BIO_clear_flags(bio, BIO_RETRY_FLAGS);
  size_t added = (size_t)length;
  if (session->target != NULL) {
    if (added > session->target_room - session->target_length) return -1;
    memcpy(session->target + session->target_length, from, added);
    session->target_length += added;
    return length;
  }
  if (session->waiting_length + added > WAITING_BYTES_MAX) return -1;
  uint8_t *grown = realloc(session->waiting, session->waiting_length + added);
  if (grown == NULL) return -1;
  memcpy(grown + session->waiting_length, from, added);
  session->waiting = grown;
  session->waiting_length += added;
  return length;
}

static long control(BIO *bio, int command, long number, void *pointer) {
  (void)bio;
  (void)number;
  (void)pointer;
  return command == BIO_FLUSH;
}

#ifdef _WIN32
/* Windows has no TLS functions: nothing is found. */
#define dlsym(library, name) NULL
#define home_of(function) (function)
#else
/** The base address of the executable or library that defines a function; NULL if unknown. */
static const void *home_of(const void *function) {
  Dl_info found;
  return dladdr(function, &found) == 0 ? NULL : found.dli_fbase;
}
#endif

static void find_openssl(void) {
#define FIND(result, name, parameters)                        \
  *(void **)&openssl.name = dlsym(RTLD_DEFAULT, #name);       \
  if (openssl.name == NULL) return;
  OPENSSL_FUNCTIONS(FIND)
  // Electron uses BoringSSL, and a library may also have loaded OpenSSL 3. Mixing their functions would crash.
  const void *home = home_of(*(void **)&openssl.OPENSSL_version_major);
  const void *home_of_tls = home_of(*(void **)&openssl.SSL_new);
#define COMPARE(result, name, parameters)                                                          \
  if (home_of(*(void **)&openssl.name) !=                                                          \
      (strncmp(#name, "SSL_", 4) == 0 || strncmp(#name, "TLS_", 4) == 0 ? home_of_tls : home)) return;
  OPENSSL_FUNCTIONS(COMPARE)
  if (openssl.OPENSSL_version_major() != OPENSSL_MAJOR) return;
  BIO_METHOD *made = openssl.BIO_meth_new(BIO_SOURCE_SINK, "orbitkv");
  if (made == NULL) return;
  openssl.BIO_meth_set_read(made, give_input);
  openssl.BIO_meth_set_write(made, take_output);
  openssl.BIO_meth_set_ctrl(made, control);
  method = made;
}

bool tls_ready(void) {
  pthread_once(&once, find_openssl);
  return method != NULL;
}

static void free_session(uint32_t slot) {
  struct session *session = sessions.slots[slot];
  if (session == NULL) return;
  sessions.slots[slot] = NULL;
  openssl.SSL_free(session->ssl);
  free(session->waiting);
  free(session);
}

static void on_thread_end(void *data) {
  (void)data;
  for (uint32_t slot = 0; slot < sessions.count; slot++) free_session(slot);
  free(sessions.slots);
  sessions.slots = NULL;
  sessions.count = 0;
  sessions.has_hook = false;
}

/** Finds a free slot. Returns false if out of memory. */
static bool find_place(napi_env env, uint32_t *out) {
  // Low slots are reused first, which keeps the search short.
  for (uint32_t slot = 0; slot < sessions.count; slot++) {
    if (sessions.slots[slot] == NULL) {
      *out = slot;
      return true;
    }
  }
  if (!sessions.has_hook && napi_add_env_cleanup_hook(env, on_thread_end, NULL) != napi_ok) return false;
  sessions.has_hook = true;
  uint32_t count = sessions.count == 0 ? 64 : sessions.count * 2;
  struct session **slots = realloc(sessions.slots, count * sizeof *slots);
  if (slots == NULL) return false;
  memset(slots + sessions.count, 0, (count - sessions.count) * sizeof *slots);
  *out = sessions.count;
  sessions.slots = slots;
  sessions.count = count;
  return true;
}

static struct session *read_session(napi_env env, napi_value value) {
  uint32_t slot;
  if (napi_get_value_uint32(env, value, &slot) == napi_ok && slot < sessions.count && sessions.slots[slot] != NULL) {
    return sessions.slots[slot];
  }
  throw_argument(env, "session", "an open TLS session");
  return NULL;
}

/** Clears stale errors of other OpenSSL users, which would be mistaken for ours. Peeking is cheap and clearing is not. */
static void forget_errors(void) {
  if (openssl.ERR_peek_error() != 0) openssl.ERR_clear_error();
}

static napi_value throw_openssl(napi_env env) {
  const char *reason = openssl.ERR_reason_error_string(openssl.ERR_peek_error());
  napi_throw_error(env, "ERR_ORBITKV_TLS", reason == NULL ? "the TLS session failed" : reason);
  openssl.ERR_clear_error();
  return NULL;
}

/** Rejects encrypted keys. OpenSSL would otherwise prompt for the password on the terminal. */
static int no_password(char *into, int room, int writes, void *data) {
  (void)into;
  (void)room;
  (void)writes;
  (void)data;
  return -1;
}

/** Loads the server certificate, followed by its chain. */
static bool use_certificates(SSL_CTX *context, BIO *pem) {
  X509 *own = openssl.PEM_read_bio_X509(pem, NULL, no_password, NULL);
  if (own == NULL) return false;
  bool is_used = openssl.SSL_CTX_use_certificate(context, own) == 1;
  openssl.X509_free(own);
  X509 *next;
  while (is_used && (next = openssl.PEM_read_bio_X509(pem, NULL, no_password, NULL)) != NULL) {
    is_used = openssl.SSL_CTX_ctrl(context, SSL_ADD_CHAIN_CERTIFICATE, 1, next) == 1;
    openssl.X509_free(next);
  }
  return is_used;
}

static bool use_key(SSL_CTX *context, BIO *pem) {
  EVP_PKEY *key = openssl.PEM_read_bio_PrivateKey(pem, NULL, no_password, NULL);
  if (key == NULL) return false;
  bool is_used = openssl.SSL_CTX_use_PrivateKey(context, key) == 1;
  openssl.EVP_PKEY_free(key);
  return is_used;
}

/**
 * Loads the CAs that client certificates are verified against. Their names are also sent to clients, which use them to
 * choose a certificate.
 */
static bool use_authorities(SSL_CTX *context, BIO *pem) {
  X509 *next;
  while ((next = openssl.PEM_read_bio_X509(pem, NULL, no_password, NULL)) != NULL) {
    bool is_used = openssl.X509_STORE_add_cert(openssl.SSL_CTX_get_cert_store(context), next) == 1 &&
                   openssl.SSL_CTX_add_client_CA(context, next) == 1;
    openssl.X509_free(next);
    if (!is_used) return false;
  }
  return true;
}

static bool use_pem(SSL_CTX *context, const struct bytes *text, bool (*use)(SSL_CTX *context, BIO *pem)) {
  // An empty buffer may have a NULL pointer, which OpenSSL rejects.
  BIO *pem = openssl.BIO_new_mem_buf(text->length == 0 ? (const void *)"" : text->data, (int)text->length);
  bool is_used = pem != NULL && use(context, pem);
  openssl.BIO_free(pem);
  // Reaching the end of the PEM data leaves an error in the queue.
  if (is_used) openssl.ERR_clear_error();
  return is_used;
}

static const napi_type_tag context_tag = {0x6f72626974746c73, 0x636f6e7465787431};

static void free_context(napi_env env, void *context, void *hint) {
  (void)env;
  (void)hint;
  openssl.SSL_CTX_free(context);
}

/**
 * tlsContext(certificate, key, authorities, clients, ciphers, suites): the first three are PEM. The last two are
 * NUL-terminated OpenSSL cipher lists for TLS 1.2 and 1.3. `clients` sets client certificates to 0 (not requested), 1
 * (optional but verified) or 2 (required).
 */
napi_value tls_context(napi_env env, napi_callback_info info) {
  napi_value values[6];
  struct bytes texts[6];
  static const char *const names[] = {"certificate", "key", "authorities", "clients", "ciphers", "suites"};
  int64_t clients;
  if (!read_arguments(env, info, 6, values)) return NULL;
  if (!tls_ready()) {
    throw_internal(env, "there is no OpenSSL 3 in this process");
    return NULL;
  }
  if (!read_integer(env, values[3], "clients", 2, &clients)) return NULL;
  for (int i = 0; i < 6; i++) {
    if (i == 3) continue;
    if (!read_bytes(env, values[i], names[i], &texts[i])) return NULL;
    if (texts[i].length > INT32_MAX || (i > 3 && (texts[i].length == 0 || texts[i].data[texts[i].length - 1] != 0))) {
      throw_argument(env, names[i], "under 2 GiB, and NUL-terminated if it is a cipher list");
      return NULL;
    }
  }
  openssl.ERR_clear_error();
  SSL_CTX *context = openssl.SSL_CTX_new(openssl.TLS_server_method());
  if (context == NULL) return throw_openssl(env);
  static const int verify[] = {0, SSL_VERIFY_PEER, SSL_VERIFY_PEER | SSL_VERIFY_NEEDED};
  openssl.SSL_CTX_set_verify(context, verify[clients], NULL);
  openssl.SSL_CTX_set_options(context, SSL_SERVER_CHOOSES_CIPHER | SSL_NO_RENEGOTIATION);
  // Saves 34 KB per idle connection.
  openssl.SSL_CTX_ctrl(context, SSL_SET_MODE, SSL_RELEASE_BUFFERS, NULL);
  // No server-side session cache; resumption uses tickets.
  openssl.SSL_CTX_ctrl(context, SSL_SET_SESSION_CACHE, 0, NULL);
  bool is_whole = openssl.SSL_CTX_ctrl(context, SSL_SET_VERSION_MIN, TLS_1_2, NULL) == 1 &&
                  openssl.SSL_CTX_set_session_id_context(context, (const unsigned char *)"orbitkv", 7) == 1 &&
                  openssl.SSL_CTX_set_cipher_list(context, (const char *)texts[4].data) == 1 &&
                  openssl.SSL_CTX_set_ciphersuites(context, (const char *)texts[5].data) == 1 &&
                  use_pem(context, &texts[0], use_certificates) && use_pem(context, &texts[1], use_key) &&
                  use_pem(context, &texts[2], use_authorities);
  napi_value result;
  if (!is_whole) throw_openssl(env);
  else if (napi_create_external(env, context, free_context, NULL, &result) == napi_ok) {
    // The garbage collector owns the context from here on.
    return napi_type_tag_object(env, result, &context_tag) == napi_ok ? result : NULL;
  }
  openssl.SSL_CTX_free(context);
  return NULL;
}

static SSL_CTX *read_context(napi_env env, napi_value value) {
  bool is_ours;
  void *context;
  if (napi_get_value_external(env, value, &context) == napi_ok &&
      napi_check_object_type_tag(env, value, &context_tag, &is_ours) == napi_ok && is_ours) {
    return context;
  }
  throw_argument(env, "context", "a context returned by tlsContext");
  return NULL;
}

/** tlsOpen(context): creates a session that waits for the client's handshake. */
napi_value tls_open(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  SSL_CTX *context = read_context(env, values[0]);
  if (context == NULL) return NULL;
  uint32_t slot;
  struct session *session = find_place(env, &slot) ? calloc(1, sizeof *session) : NULL;
  SSL *ssl = session == NULL ? NULL : openssl.SSL_new(context);
  BIO *bio = ssl == NULL ? NULL : openssl.BIO_new(method);
  if (bio == NULL) {
    openssl.ERR_clear_error();
    if (ssl != NULL) openssl.SSL_free(ssl);
    free(session);
    throw_internal(env, "no memory for a TLS session");
    return NULL;
  }
  openssl.BIO_set_data(bio, session);
  openssl.BIO_set_init(bio, 1);
  openssl.SSL_set_bio(ssl, bio, bio);
  openssl.SSL_set_accept_state(ssl);
  session->ssl = ssl;
  session->slot = slot;
  sessions.slots[slot] = session;
  napi_value result;
  return napi_create_uint32(env, slot, &result) == napi_ok ? result : NULL;
}

/** The arguments that both directions share: (session, from, start, end, into). */
struct transfer {
  struct session *session;
  const uint8_t *data;
  size_t length;
  struct bytes into;
};

static bool read_tls_transfer(napi_env env, napi_callback_info info, struct transfer *out) {
  napi_value values[5];
  struct bytes from;
  int64_t start, end;
  if (!read_arguments(env, info, 5, values)) return false;
  if ((out->session = read_session(env, values[0])) == NULL) return false;
  if (!read_bytes(env, values[1], "from", &from)) return false;
  if (!read_integer(env, values[3], "end", (double)from.length, &end)) return false;
  if (!read_integer(env, values[2], "start", (double)end, &start)) return false;
  if (!read_bytes(env, values[4], "into", &out->into)) return false;
  out->data = from.data + start;
  out->length = (size_t)(end - start);
  return true;
}

/**
 * tlsReceive(session, sealed, start, end, plain): returns 8 times the plaintext length, plus flags: 1 if output is
 * pending, 2 if the handshake is complete, 4 if the client sent close_notify.
 */
napi_value tls_receive(napi_env env, napi_callback_info info) {
  struct transfer transfer;
  if (!read_tls_transfer(env, info, &transfer)) return NULL;
  if (transfer.into.length < transfer.length + RECORD_BYTES_MAX || transfer.into.length > INT32_MAX / 8) {
    throw_argument(env, "into", "at least one TLS record larger than the input");
    return NULL;
  }
  struct session *session = transfer.session;
  session->input = transfer.data;
  session->input_length = transfer.length;
  size_t plain = 0;
  uint32_t flags = 0;
  do {
    // A successful read can leave an error queued, which would make the next one look like a failure.
    forget_errors();
    int count = openssl.SSL_read(session->ssl, transfer.into.data + plain, (int)(transfer.into.length - plain));
    if (count > 0) {
      plain += (size_t)count;
      continue;
    }
    int error = openssl.SSL_get_error(session->ssl, count);
    if (error == SSL_WANT_READ) break;
    if (error != SSL_ZERO_RETURN) {
      session->input_length = 0;
      return throw_openssl(env);
    }
    flags |= 4;
    break;
  } while (session->input_length > 0 || openssl.SSL_has_pending(session->ssl));
  session->input_length = 0;
  if (session->waiting_length > 0) flags |= 1;
  if (openssl.SSL_is_init_finished(session->ssl)) flags |= 2;
  napi_value result;
  return napi_create_uint32(env, (uint32_t)plain * 8 + flags, &result) == napi_ok ? result : NULL;
}

/**
 * tlsSend(session, plain, start, end, sealed): returns the ciphertext length. Pending output must be drained first, by
 * calling it with no plaintext until it returns 0.
 */
napi_value tls_send(napi_env env, napi_callback_info info) {
  struct transfer transfer;
  if (!read_tls_transfer(env, info, &transfer)) return NULL;
  struct session *session = transfer.session;
  size_t sealed = 0;
  if (transfer.length == 0) {
    sealed = session->waiting_length < transfer.into.length ? session->waiting_length : transfer.into.length;
    if (sealed > 0) {
      memcpy(transfer.into.data, session->waiting, sealed);
      session->waiting_length -= sealed;
      memmove(session->waiting, session->waiting + sealed, session->waiting_length);
    }
    if (session->waiting_length == 0) {
      free(session->waiting);
      session->waiting = NULL;
    }
  } else {
    if (session->waiting_length > 0 || transfer.length > INT32_MAX) {
      throw_argument(env, "from", "empty while earlier data is waiting to be sent");
      return NULL;
    }
    session->target = transfer.into.data;
    session->target_room = transfer.into.length;
    session->target_length = 0;
    forget_errors();
    int count = openssl.SSL_write(session->ssl, transfer.data, (int)transfer.length);
    sealed = session->target_length;
    session->target = NULL;
    if (count != (int)transfer.length) return throw_openssl(env);
  }
  napi_value result;
  return napi_create_uint32(env, (uint32_t)sealed, &result) == napi_ok ? result : NULL;
}

/** tlsEnd(session): queues a close_notify alert as pending output. */
napi_value tls_end(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  struct session *session = read_session(env, values[0]);
  if (session == NULL) return NULL;
  if (openssl.SSL_is_init_finished(session->ssl)) openssl.SSL_shutdown(session->ssl);
  forget_errors();
  return NULL;
}

/** tlsClose(session): frees the session. Its id may then be reused. */
napi_value tls_close(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  struct session *session = read_session(env, values[0]);
  if (session != NULL) free_session(session->slot);
  return NULL;
}
