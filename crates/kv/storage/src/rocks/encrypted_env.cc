// Exposes RocksDB's encrypted Env, which its C API lacks. All cryptography is behind the callbacks of encrypted_env.rs.

#include <cstdint>
#include <memory>
#include <string>

#include "rocksdb/env_encryption.h"

// As in RocksDB's db/c.cc, which frees it.
struct rocksdb_env_t {
  rocksdb::Env* rep;
  bool is_default;
};

// As `Callbacks` in encrypted_env.rs.
struct CairnCallbacks {
  size_t header_len;
  void (*new_header)(const void* keyring, char* header);
  void* (*open_cipher)(const void* keyring, const char* header);
  void (*apply)(const void* cipher, uint64_t offset, char* data, size_t len);
  void (*drop_cipher)(void* cipher);
  void (*drop_keyring)(const void* keyring);
};

namespace {

using rocksdb::Status;

class Stream final : public rocksdb::BlockAccessCipherStream {
 public:
  Stream(const CairnCallbacks* calls, void* cipher) : calls_(calls), cipher_(cipher, calls->drop_cipher) {}

  size_t BlockSize() override { return 16; }

  Status Encrypt(uint64_t offset, char* data, size_t len) override {
    if (len > 0) {
      calls_->apply(cipher_.get(), offset, data, len);
    }
    return Status::OK();
  }

  Status Decrypt(uint64_t offset, char* data, size_t len) override { return Encrypt(offset, data, len); }

 protected:
  // Only the default Encrypt and Decrypt call these.
  void AllocateScratch(std::string&) override {}
  Status EncryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }
  Status DecryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }

 private:
  const CairnCallbacks* calls_;
  std::unique_ptr<void, void (*)(void*)> cipher_;
};

class Provider final : public rocksdb::EncryptionProvider {
 public:
  Provider(const CairnCallbacks* calls, const void* keyring) : calls_(calls), keyring_(keyring, calls->drop_keyring) {}

  const char* Name() const override { return "cairn"; }

  size_t GetPrefixLength() const override { return calls_->header_len; }

  Status CreateNewPrefix(const std::string& file, char* header, size_t len) const override {
    if (len != calls_->header_len) {
      return Status::InvalidArgument("wrong length of the encryption header", file);
    }
    calls_->new_header(keyring_.get(), header);
    return Status::OK();
  }

  Status AddCipher(const std::string&, const char*, size_t, bool) override { return Status::NotSupported(); }

  Status CreateCipherStream(const std::string& file, const rocksdb::EnvOptions&, rocksdb::Slice& header,
                            std::unique_ptr<rocksdb::BlockAccessCipherStream>* result) override {
    void* cipher = header.size() == calls_->header_len ? calls_->open_cipher(keyring_.get(), header.data()) : nullptr;
    if (cipher == nullptr) {
      return Status::Corruption("the encryption header is damaged, or its data key is not in the KEYS file", file);
    }
    *result = std::make_unique<Stream>(calls_, cipher);
    return Status::OK();
  }

 private:
  const CairnCallbacks* calls_;
  std::unique_ptr<const void, void (*)(const void*)> keyring_;
};

}  // namespace

// Takes ownership of `keyring`. The Env shares the thread pools of the default one.
extern "C" rocksdb_env_t* cairn_encrypted_env(const CairnCallbacks* calls, const void* keyring) noexcept {
  auto provider = std::make_shared<Provider>(calls, keyring);
  return new rocksdb_env_t{rocksdb::NewEncryptedEnv(rocksdb::Env::Default(), provider), false};
}
