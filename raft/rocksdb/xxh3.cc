// The checksum of RocksDB's blocks, by AVX2 where the processor has it. RocksDB itself chooses when it is compiled.
#if defined(__x86_64__)
#define XXH_X86DISPATCH
#define XXH_DISPATCH_AVX2 1
#define XXH_TARGET_AVX2 __attribute__((target("avx2")))
#include <cpuid.h>
#include <immintrin.h>

#include "util/xxhash.h"
#undef XXH3_64bits
#define XXH3_64bits HashBySse2
#endif
#include "util/xxhash.cc"

#if defined(__x86_64__)
XXH_TARGET_AVX2 static XXH64_hash_t HashByAvx2(const void* data, size_t size) {
  return XXH3_hashLong_64b_internal(data, size, XXH3_kSecret, sizeof XXH3_kSecret, XXH3_accumulate_avx2, XXH3_scrambleAcc_avx2);
}

__attribute__((target("xsave"))) static bool HasAvx2() {
  // The kernel must save the wide registers too.
  constexpr unsigned kVectorRegisters = 6;
  unsigned eax, ebx, ecx, edx;
  return __get_cpuid(1, &eax, &ebx, &ecx, &edx) && (ecx & bit_OSXSAVE) && (_xgetbv(0) & kVectorRegisters) == kVectorRegisters &&
         __get_cpuid_count(7, 0, &eax, &ebx, &ecx, &edx) && (ebx & bit_AVX2);
}

extern "C" XXH64_hash_t ROCKSDB_XXH3_64bits(const void* data, size_t size) {
  static const bool has_avx2 = HasAvx2();
  return has_avx2 && size > XXH3_MIDSIZE_MAX ? HashByAvx2(data, size) : HashBySse2(data, size);
}
#endif
