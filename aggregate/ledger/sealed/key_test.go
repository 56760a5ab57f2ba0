package sealed

import (
	"errors"
	"testing"

	"github.com/nats-io/nkeys"
)

// Earlier releases seal and open with package nkeys.
func TestKeyUsesTheFormatOfNkeys(t *testing.T) {
	pair, err := nkeys.CreateCurveKeys()
	if err != nil {
		t.Fatal(err)
	}
	seed, seedErr := pair.Seed()
	k, err := ParseKey(seed)
	if err := errors.Join(seedErr, err); err != nil {
		t.Fatal(err)
	}
	ours := k.seal([]byte("milk"))
	theirs, theirErr := pair.Seal([]byte("milk"), k.Public())
	a, aErr := pair.Open(ours, k.Public())
	b, bErr := k.open(theirs)
	if err := errors.Join(theirErr, aErr, bErr); err != nil || string(a) != "milk" || string(b) != "milk" {
		t.Errorf("opened %q and %q with the error %v, want milk twice", a, b, err)
	}
	for n := range len(ours) {
		if _, err := k.open(ours[:n]); err == nil {
			t.Errorf("the first %d bytes were opened, want an error", n)
		}
	}
}
