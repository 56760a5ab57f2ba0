package policy

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"math/big"
	"reflect"

	"github.com/fxamacker/cbor/v2"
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

// coseDecoder refuses what CTAP2 forbids in a key, but accepts its labels in any order.
var coseDecoder, _ = cbor.DecOptions{ // the options are valid
	DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden,
	IntDec: cbor.IntDecConvertSignedOrFail,
}.DecMode()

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
		want = map[int64]any{coseType: int64(coseEC2), coseAlgorithm: int64(coseES256), coseCurve: int64(coseP256), coseX: x, coseY: y}
	case ed25519.PublicKey:
		want = map[int64]any{coseType: int64(coseOKP), coseAlgorithm: int64(coseEdDSA), coseCurve: int64(coseEd25519), coseX: []byte(k)}
	case *rsa.PublicKey:
		want = map[int64]any{coseType: int64(coseRSA), coseAlgorithm: int64(coseRS256),
			coseModulus: k.N.Bytes(), coseExponent: big.NewInt(int64(k.E)).Bytes()}
	default:
		return false
	}
	var got map[int64]any
	_, err := coseDecoder.UnmarshalFirst(data, &got)
	return err == nil && reflect.DeepEqual(got, want)
}
