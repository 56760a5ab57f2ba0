package sealed

// Encrypt encrypts other data that may contain a protected payload, such as a copy of a request.
func (k *Key) Encrypt(data []byte) []byte { return k.seal(data) }

// Decrypt is the inverse of [Key.Encrypt], also for a previous key. A nil key decrypts nothing.
func (k *Key) Decrypt(ciphertext []byte) ([]byte, error) { return k.open(ciphertext) }
