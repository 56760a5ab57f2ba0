package policy

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"maps"
	"math/big"
)

// Labels and values of a COSE key (RFC 9052, RFC 9053 and RFC 8230).
const (
	coseType, coseAlgorithm         = 1, 3
	coseCurve, coseX, coseY         = -1, -2, -3
	coseModulus, coseExponent       = -1, -2
	coseOKP, coseEC2, coseRSA       = 1, 2, 3
	coseP256, coseEd25519           = 1, 6
	coseES256, coseEdDSA, coseRS256 = -7, -8, -257
)

// Major types of CBOR (RFC 8949).
const (
	cborUnsigned = 0
	cborNegative = 1
	cborBytes    = 2
	cborMap      = 5
)

// isCOSEKey reports whether data begins with the COSE encoding of the given key. The encoded key
// must not have any optional parameters, because WebAuthn forbids them. Trailing bytes are allowed,
// because extension data can follow the key.
func isCOSEKey(data []byte, key crypto.PublicKey) bool {
	var want map[int64]any
	switch k := key.(type) {
	case *ecdsa.PublicKey:
		point, err := k.Bytes() // uncompressed form: 0x04, x, y
		if err != nil {
			return false
		}
		x, y := point[1:1+len(point)/2], point[1+len(point)/2:]
		want = map[int64]any{coseType: int64(coseEC2), coseAlgorithm: int64(coseES256), coseCurve: int64(coseP256), coseX: string(x), coseY: string(y)}
	case ed25519.PublicKey:
		want = map[int64]any{coseType: int64(coseOKP), coseAlgorithm: int64(coseEdDSA), coseCurve: int64(coseEd25519), coseX: string(k)}
	case *rsa.PublicKey:
		want = map[int64]any{coseType: int64(coseRSA), coseAlgorithm: int64(coseRS256),
			coseModulus: string(k.N.Bytes()), coseExponent: string(big.NewInt(int64(k.E)).Bytes())}
	default:
		return false
	}
	got, ok := parseCOSE(bytes.NewBuffer(data))
	return ok && maps.Equal(got, want)
}

// parseCOSE parses a CBOR map with integer keys. Integer values are returned as int64, and byte
// strings as string.
func parseCOSE(b *bytes.Buffer) (map[int64]any, bool) {
	major, size, ok := parseCBORHeader(b)
	if !ok || major != cborMap {
		return nil, false
	}
	out := map[int64]any{}
	for range size {
		label, isInteger := parseCBORScalar(b).(int64)
		value := parseCBORScalar(b)
		if !isInteger || value == nil || out[label] != nil {
			return nil, false
		}
		out[label] = value
	}
	return out, true
}

// parseCBORScalar parses an integer or a byte string. It returns nil for anything else.
func parseCBORScalar(b *bytes.Buffer) any {
	major, n, ok := parseCBORHeader(b)
	switch {
	case ok && major == cborUnsigned:
		return int64(n)
	case ok && major == cborNegative:
		return int64(-1 - n)
	case ok && major == cborBytes && n <= b.Len():
		return string(b.Next(n))
	}
	return nil
}

// parseCBORHeader parses the header of a CBOR data item and returns its major type and argument.
// Arguments longer than two bytes are not supported.
func parseCBORHeader(b *bytes.Buffer) (major byte, argument int, ok bool) {
	first, err := b.ReadByte()
	major, argument = first>>5, int(first&0x1f)
	if err != nil || argument < 24 {
		return major, argument, err == nil
	}
	width := argument - 23
	if width > 2 || width > b.Len() {
		return 0, 0, false
	}
	return major, int(new(big.Int).SetBytes(b.Next(width)).Int64()), true
}
