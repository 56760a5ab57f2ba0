package keys

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/internal/keyring"
)

// A stored keyring opens as it was sealed or not at all, and damage is found without the root key
// and is never mistaken for a wrong key (invariant K3 of package keyring).
func FuzzOpen(f *testing.F) {
	f.Add([]byte("backup: s3://b/p"), uint16(0), uint8(0), []byte{})
	f.Add([]byte{0xff}, uint16(5), uint8(1), []byte("0"))
	f.Add([]byte("a"), uint16(20), uint8(1), []byte("+"))
	f.Add([]byte("a"), uint16(100), uint8(4), []byte{})
	f.Fuzz(func(t *testing.T, settings []byte, at uint16, removed uint8, inserted []byte) {
		want := &keyring.Keyring{LedgerID: "ledger", Keys: []keyring.Key{{Public: "public", Secret: "secret"}}, Settings: &keyring.Settings{Text: append([]byte("#"), settings...)}}
		isOriginal := func(k *keyring.Keyring) bool {
			return k.LedgerID == want.LedgerID && slices.Equal(k.Keys, want.Keys) && len(k.Changes) == 0 && reflect.DeepEqual(k.Settings, want.Settings)
		}
		stored, err := want.Seal("root")
		if err != nil {
			t.Fatal(err)
		}
		if got, byPrevious, err := keyring.Open(stored, "new", "root"); err != nil || !byPrevious || !isOriginal(got) {
			t.Fatalf("Open = %+v, %t, %v; want the keyring, opened by the previous key", got, byPrevious, err)
		}
		if _, _, err := keyring.Open(stored, "other", ""); !errors.Is(err, keyring.ErrWrongKey) {
			t.Errorf("Open with another key = %v, want ErrWrongKey", err)
		}
		from := int(at) % len(stored)
		changed := slices.Concat(stored[:from], inserted, stored[min(from+int(removed), len(stored)):])
		got, _, err := keyring.Open(changed, "root", "")
		if err == nil && !isOriginal(got) || errors.Is(err, keyring.ErrWrongKey) || (keyring.Check(changed) == nil) != (err == nil) {
			t.Errorf("Open(%q) = %+v, %v and Check = %v; want the original keyring, or damage found by both", changed, got, err, keyring.Check(changed))
		}
	})
}

// A payload key file is refused, or none of its keys is dropped when it is written again.
func FuzzPayloadKeys(f *testing.F) {
	pair, _ := nkeys.CreateCurveKeysWithRand(strings.NewReader(strings.Repeat("k", 32)))
	seed, _ := pair.Seed()
	f.Add(string(seed) + "\r\n\n " + string(seed))
	f.Add(string(seed[:len(seed)-1]))
	f.Fuzz(func(t *testing.T, text string) {
		keys, err := keyring.ParsePayloadKeys([]byte(text))
		if got := strings.Fields(string(keyring.FormatPayloadKeys(keys))); err == nil && !slices.Equal(got, strings.Fields(text)) {
			t.Errorf("the keys of %q are %q", text, got)
		}
	})
}
