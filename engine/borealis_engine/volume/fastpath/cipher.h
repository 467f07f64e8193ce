/* Encryption of the log: AES-256-CTR as in encryption.log, where the counter of a byte is its LSN / BLOCK. */
#ifndef BOREALIS_CIPHER_H
#define BOREALIS_CIPHER_H

#include <openssl/evp.h>

#include "frame.h"

#define BLOCK 16 /* bytes of AES */

static inline int seek_cipher(EVP_CIPHER_CTX *cipher, uint64_t lsn) {
  uint8_t counter[BLOCK] = {0}, skipped[BLOCK] = {0};
  int done;
  put64(counter + BLOCK - 8, lsn / BLOCK);
  return EVP_EncryptInit_ex(cipher, nullptr, nullptr, nullptr, counter) == 1 &&
         EVP_EncryptUpdate(cipher, skipped, &done, skipped, (int)(lsn % BLOCK)) == 1;
}

#endif
