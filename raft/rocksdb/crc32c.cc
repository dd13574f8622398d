// RocksDB's CRC-32C, by the processor's instruction where it has one. RocksDB itself chooses when it is compiled, and then needs
// either SSE4.2 on every machine or a table that is many times slower.
#if defined(__x86_64__)
#define Extend ExtendByTable
#endif
#include "util/crc32c.cc"

#if defined(__x86_64__)
#undef Extend
#include <cpuid.h>

#include <cstring>

namespace ROCKSDB_NAMESPACE::crc32c {

__attribute__((target("sse4.2"))) static uint32_t ExtendByInstruction(uint32_t crc, const char* data, size_t size) {
  uint64_t state = ~crc, word;
  for (; size >= sizeof word; data += sizeof word, size -= sizeof word) {
    std::memcpy(&word, data, sizeof word);
    state = __builtin_ia32_crc32di(state, word);
  }
  for (; size > 0; data++, size--) state = __builtin_ia32_crc32qi(state, *data);
  return ~state;
}

uint32_t Extend(uint32_t crc, const char* data, size_t size) {
  static const bool has_instruction = [] {
    unsigned eax, ebx, ecx, edx;
    return __get_cpuid(1, &eax, &ebx, &ecx, &edx) && (ecx & bit_SSE4_2);
  }();
  return has_instruction ? ExtendByInstruction(crc, data, size) : ExtendByTable(crc, data, size);
}

}  // namespace ROCKSDB_NAMESPACE::crc32c
#endif
