/* pod_compression: what zstd and LZ4 would save and cost if the store compressed each value by itself.
 *
 * pod_compression [FILE...]
 *
 * The values are 2,000 pods of load_pod.h, or else the contents of the files. The dictionary is trained on other pods
 * of the same deployments, so it is only measured without files. Times are CPU time per value, in the fastest of
 * several passes. See docs/BENCHMARKS.md#compression. */
#include <lz4.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <zdict.h>
#include <zstd.h>

#include "base/xalloc.h"
#include "tests/bench/load_pod.h"

enum { PODS = 2000, PASSES = 7, DICTIONARY_BYTES = 110 << 10 /* zstd's default */ };

typedef struct {
    const char *name;
    int zstd_level; /* 0 for LZ4 */
    bool has_dictionary;
} codec_t;

static const codec_t CODECS[] = {
    {"LZ4", 0, false},    {"zstd -1", -1, false},          {"zstd 1", 1, false},
    {"zstd 3", 3, false}, {"zstd 1, dictionary", 1, true}, {"zstd 3, dictionary", 3, true}};

/* Values, one after the other. */
typedef struct {
    buf_t bytes;
    size_t *sizes;
    size_t count, capacity;
} values_t;

static void require(bool is_true, const char *error)
{
    if (!is_true) {
        (void)fprintf(stderr, "pod_compression: %s\n", error);
        exit(1);
    }
}

static void add(values_t *self, slice_t value)
{
    self->sizes = xgrow(self->sizes, &self->capacity, self->count + 1, sizeof *self->sizes);
    self->sizes[self->count++] = value.len;
    buf_append(&self->bytes, value.data, value.len);
}

static void values_deinit(values_t *self)
{
    buf_deinit(&self->bytes);
    free(self->sizes);
}

static void add_pods(values_t *self, uint64_t first)
{
    load_pods_t *pods = load_pods_new(1);
    buf_t value = {0};
    for (uint64_t i = 0; i < PODS; i++) {
        load_pod_value(pods, first + i, 1, &value);
        add(self, buf_slice(&value));
    }
    buf_deinit(&value);
    load_pods_destroy(&pods);
}

static void add_file(values_t *self, const char *path)
{
    static uint8_t value[2 << 20];
    FILE *file = fopen(path, "rb");
    require(file, "cannot open a file");
    size_t len = fread(value, 1, sizeof value, file);
    require(feof(file) && len > 0, "a file is unreadable, empty, or larger than 2 MiB");
    (void)fclose(file);
    add(self, slice(value, len));
}

static double cpu_us(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

/* Returns the CPU time per value. */
static double compress(const codec_t *codec, ZSTD_CCtx *zstd, const values_t *in, values_t *out)
{
    const char *value = (const char *)in->bytes.data;
    double begin_us = cpu_us();
    buf_clear(&out->bytes);
    for (size_t i = 0; i < in->count; value += in->sizes[i++]) {
        size_t capacity = 2 * in->sizes[i] + 128;
        char *to = (char *)buf_reserve(&out->bytes, capacity);
        out->sizes[i] =
            codec->zstd_level
                ? ZSTD_compress2(zstd, to, capacity, value, in->sizes[i])
                : (size_t)LZ4_compress_default(value, to, (int)in->sizes[i], (int)capacity);
        require(out->sizes[i] > 0 && out->sizes[i] <= capacity, "compression failed");
        buf_advance(&out->bytes, out->sizes[i]);
    }
    return (cpu_us() - begin_us) / (double)in->count;
}

/* Every value goes to the same buffer, which stays in the CPU's cache, as a reader's would. */
static double decompress(const codec_t *codec, ZSTD_DCtx *zstd, const values_t *in,
                         const values_t *original, bool verifies)
{
    const char *value = (const char *)in->bytes.data;
    const uint8_t *expected = original->bytes.data;
    buf_t out = {0};
    double begin_us = cpu_us();
    for (size_t i = 0; i < in->count; value += in->sizes[i], expected += original->sizes[i++]) {
        size_t len = original->sizes[i];
        char *to = (char *)buf_reserve(&out, len);
        size_t got = codec->zstd_level
                         ? ZSTD_decompressDCtx(zstd, to, len, value, in->sizes[i])
                         : (size_t)LZ4_decompress_safe(value, to, (int)in->sizes[i], (int)len);
        require(got == len && (!verifies || memcmp(to, expected, len) == 0), "a value has changed");
    }
    double us = (cpu_us() - begin_us) / (double)in->count;
    buf_deinit(&out);
    return us;
}

static void measure(const codec_t *codec, const values_t *values, slice_t dictionary)
{
    ZSTD_CCtx *compressor = ZSTD_createCCtx();
    ZSTD_DCtx *decompressor = ZSTD_createDCtx();
    ZSTD_CCtx_setParameter(compressor, ZSTD_c_compressionLevel, codec->zstd_level);
    if (codec->has_dictionary) {
        ZSTD_CCtx_loadDictionary(compressor, dictionary.data, dictionary.len);
        ZSTD_DCtx_loadDictionary(decompressor, dictionary.data, dictionary.len);
    }
    values_t packed = {.sizes = xcalloc(values->count, sizeof(size_t)), .count = values->count};
    double write_us = 1e9;
    double read_us = 1e9;
    for (int pass = 0; pass < PASSES; pass++) {
        double us = compress(codec, compressor, values, &packed);
        write_us = us < write_us ? us : write_us;
        us = decompress(codec, decompressor, &packed, values, pass == 0);
        read_us = us < read_us ? us : read_us;
    }
    printf("| %s | %.2f | %.1f | %.1f |\n", codec->name,
           (double)values->bytes.len / (double)packed.bytes.len, write_us, read_us);
    values_deinit(&packed);
    ZSTD_freeCCtx(compressor);
    ZSTD_freeDCtx(decompressor);
}

int main(int argc, char **argv)
{
    static uint8_t dictionary[DICTIONARY_BYTES];
    size_t dictionary_len = 0;
    values_t values = {0};
    for (int i = 1; i < argc; i++) {
        add_file(&values, argv[i]);
    }
    if (values.count == 0) {
        values_t samples = {0};
        add_pods(&values, 0);
        add_pods(&samples, PODS);
        dictionary_len = ZDICT_trainFromBuffer(dictionary, sizeof dictionary, samples.bytes.data,
                                               samples.sizes, (unsigned)samples.count);
        require(!ZDICT_isError(dictionary_len), "cannot train the dictionary");
        values_deinit(&samples);
    }
    printf("%zu values of %zu bytes on average; zstd %s, LZ4 %s\n\n", values.count,
           values.bytes.len / values.count, ZSTD_versionString(), LZ4_versionString());
    printf("| Codec | Ratio | Compression, us | Decompression, us |\n|---|--:|--:|--:|\n");
    for (size_t i = 0; i < sizeof CODECS / sizeof *CODECS; i++) {
        if (dictionary_len || !CODECS[i].has_dictionary) {
            measure(&CODECS[i], &values, slice(dictionary, dictionary_len));
        }
    }
    values_deinit(&values);
    return 0;
}
