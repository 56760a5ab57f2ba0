package policy

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"math/big"
	"slices"
	"testing"
)

func TestIsCOSEKey(t *testing.T) {
	type encodedKey struct {
		key  crypto.PublicKey
		cose []byte
	}
	private, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), slices.Repeat([]byte{7}, 32))
	if err != nil {
		t.Fatal(err)
	}
	point, err := private.PublicKey.Bytes()
	if err != nil {
		t.Fatal(err)
	}
	edwards, modulus := slices.Repeat([]byte{9}, 32), slices.Repeat([]byte{0xc1}, 256)
	for _, c := range []encodedKey{
		{&private.PublicKey, slices.Concat([]byte{0xa5, 1, 2, 3, 0x26, 0x20, 1, 0x21, 0x58, 32}, point[1:33], []byte{0x22, 0x58, 32}, point[33:])},
		{ed25519.PublicKey(edwards), slices.Concat([]byte{0xa4, 1, 1, 3, 0x27, 0x20, 6, 0x21, 0x58, 32}, edwards)},
		{&rsa.PublicKey{N: new(big.Int).SetBytes(modulus), E: 65537}, slices.Concat([]byte{0xa4, 1, 3, 3, 0x39, 1, 0, 0x20, 0x59, 1, 0}, modulus, []byte{0x21, 0x43, 1, 0, 1})},
	} {
		if !isCOSEKey(c.cose, c.key) || !isCOSEKey(append(slices.Clone(c.cose), 0xa0), c.key) {
			t.Errorf("%T: its encoding is refused", c.key)
		}
		for i := range c.cose {
			changed := slices.Clone(c.cose)
			changed[i] ^= 1
			if isCOSEKey(changed, c.key) || isCOSEKey(c.cose[:i], c.key) {
				t.Errorf("%T: accepted with byte %d changed or missing", c.key, i)
			}
		}
	}
}
