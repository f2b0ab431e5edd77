/**
 * CRC-32C using the CPU instruction where available (SSE4.2 or ARMv8 CRC, detected at run time), and slicing-by-8
 * tables otherwise.
 *
 * The instruction has a latency of three cycles and a throughput of one per cycle, so long inputs are processed as three
 * interleaved streams. The streams are combined with the "append n zero bytes" operator, a linear map on the checksum. It
 * is precomputed for both stream lengths as four tables of 256 words.
 */

#include "crc32c.h"

#include <pthread.h>
#include <stdbool.h>
#include <string.h>

#define POLYNOMIAL 0x82f63b78u

/**
 * The bytes in each of the three interleaved streams. Long streams need only one combining step per 12 KiB. Short
 * streams let inputs as small as 768 bytes be interleaved too.
 */
#define LONG_STREAM_BYTES 4096
#define SHORT_STREAM_BYTES 256

typedef uint32_t shift_tables[4][256];

static uint32_t tables[8][256];
static shift_tables long_shift;
static shift_tables short_shift;

uint32_t (*crc32c)(uint32_t crc, const uint8_t *data, size_t length) = crc32c_by_tables;
const char *crc32c_implementation = "tables";

static inline uint64_t load64(const uint8_t *data) {
  uint64_t word;
  memcpy(&word, data, sizeof word);
  return word;
}

uint32_t crc32c_by_tables(uint32_t crc, const uint8_t *data, size_t length) {
  uint32_t state = ~crc;
  for (; length >= 8; data += 8, length -= 8) {
    uint64_t word = load64(data) ^ state;
    state = tables[7][word & 255] ^ tables[6][word >> 8 & 255] ^ tables[5][word >> 16 & 255] ^
            tables[4][word >> 24 & 255] ^ tables[3][word >> 32 & 255] ^ tables[2][word >> 40 & 255] ^
            tables[1][word >> 48 & 255] ^ tables[0][word >> 56];
  }
  for (; length > 0; data++, length--) state = state >> 8 ^ tables[0][(state ^ *data) & 255];
  return ~state;
}

/* Inline assembly needs neither compiler flags nor a run-time library, which differ between the platforms. */
#if defined(__x86_64__)

#include <cpuid.h>
#define HARDWARE_NAME "sse4.2"
static inline uint64_t step64(uint64_t state, uint64_t word) {
  __asm__("crc32q %1, %0" : "+r"(state) : "r"(word));
  return state;
}
static inline uint32_t step8(uint32_t state, uint8_t byte) {
  __asm__("crc32b %1, %0" : "+r"(state) : "r"(byte));
  return state;
}
static bool hardware_present(void) {
  unsigned unused, features;
  return __get_cpuid(1, &unused, &unused, &features, &unused) && (features & bit_SSE4_2) != 0;
}

#elif defined(__aarch64__) && (defined(__linux__) || defined(__APPLE__))

#define HARDWARE_NAME "armv8"
static inline uint64_t step64(uint64_t state, uint64_t word) {
  __asm__(".arch_extension crc\ncrc32cx %w0, %w0, %x1" : "+r"(state) : "r"(word));
  return state;
}
static inline uint32_t step8(uint32_t state, uint8_t byte) {
  __asm__(".arch_extension crc\ncrc32cb %w0, %w0, %w1" : "+r"(state) : "r"(byte));
  return state;
}
#ifdef __APPLE__
static bool hardware_present(void) { return true; }
#else
#include <sys/auxv.h>
enum { capability_crc32 = 1 << 7 };
static bool hardware_present(void) { return (getauxval(AT_HWCAP) & capability_crc32) != 0; }
#endif

#endif

#ifdef HARDWARE_NAME

static inline uint64_t shift(const shift_tables by, uint64_t state) {
  return by[0][state & 255] ^ by[1][state >> 8 & 255] ^ by[2][state >> 16 & 255] ^ by[3][state >> 24 & 255];
}

static inline uint64_t three_streams(uint64_t state, const uint8_t *data, size_t stream_bytes, const shift_tables by) {
  uint64_t second = 0;
  uint64_t third = 0;
  for (size_t i = 0; i < stream_bytes; i += 8) {
    state = step64(state, load64(data + i));
    second = step64(second, load64(data + stream_bytes + i));
    third = step64(third, load64(data + 2 * stream_bytes + i));
  }
  return shift(by, shift(by, state) ^ second) ^ third;
}

static uint32_t crc32c_by_hardware(uint32_t crc, const uint8_t *data, size_t length) {
  uint64_t state = (uint32_t)~crc;
  for (; length >= 3 * LONG_STREAM_BYTES; data += 3 * LONG_STREAM_BYTES, length -= 3 * LONG_STREAM_BYTES) {
    state = three_streams(state, data, LONG_STREAM_BYTES, long_shift);
  }
  for (; length >= 3 * SHORT_STREAM_BYTES; data += 3 * SHORT_STREAM_BYTES, length -= 3 * SHORT_STREAM_BYTES) {
    state = three_streams(state, data, SHORT_STREAM_BYTES, short_shift);
  }
  for (; length >= 8; data += 8, length -= 8) state = step64(state, load64(data));
  for (; length > 0; data++, length--) state = step8((uint32_t)state, *data);
  return ~(uint32_t)state;
}

#endif

static uint32_t append_zeros(uint32_t state, size_t count) {
  for (size_t i = 0; i < count; i++) state = state >> 8 ^ tables[0][state & 255];
  return state;
}

/**
 * Builds the tables for the "append `count` zero bytes" operator. The operator is linear, so the entry for a byte is
 * the XOR of the results for each of its set bits.
 */
static void make_shift(shift_tables out, size_t count) {
  for (int table = 0; table < 4; table++) {
    out[table][0] = 0;
    for (uint32_t bit = 0; bit < 8; bit++) {
      uint32_t shifted = append_zeros(1u << (8 * table + bit), count);
      for (uint32_t low = 0; low < 1u << bit; low++) out[table][1u << bit | low] = shifted ^ out[table][low];
    }
  }
}

static void prepare(void) {
  for (uint32_t byte = 0; byte < 256; byte++) {
    uint32_t state = byte;
    for (int bit = 0; bit < 8; bit++) state = state >> 1 ^ (state & 1 ? POLYNOMIAL : 0);
    tables[0][byte] = state;
  }
  for (int table = 1; table < 8; table++) {
    for (uint32_t byte = 0; byte < 256; byte++) tables[table][byte] = append_zeros(tables[table - 1][byte], 1);
  }
  make_shift(long_shift, LONG_STREAM_BYTES);
  make_shift(short_shift, SHORT_STREAM_BYTES);
#ifdef HARDWARE_NAME
  if (hardware_present()) {
    crc32c = crc32c_by_hardware;
    crc32c_implementation = HARDWARE_NAME;
  }
#endif
}

void crc32c_prepare(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, prepare);
}
