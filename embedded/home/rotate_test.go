package home

import (
	"errors"
	"os"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
)

// A rotation that is interrupted at any step leaves the user with a usable key, and the next
// rotation succeeds.
func TestInterruptedRotationKeepsAKey(t *testing.T) {
	h := initHome(t)
	former, err := h.KeyFile("main", "producer")
	if err != nil {
		t.Fatal(err)
	}
	first, _ := PublicKeyOf(former)
	has := func(want string) {
		t.Helper()
		file, err := h.KeyFile("main", "producer")
		if err != nil {
			t.Fatal(err)
		}
		if pub, err := PublicKeyOf(file); err != nil || pub != want {
			t.Fatalf("%s holds %s (%v), want %s", file, pub, err, want)
		}
	}
	undone, err := h.RotateUntil("main", "producer", "", 0)
	if err != nil {
		t.Fatal(err)
	}
	has(undone.User.PublicKey)
	if err := undone.Undo(); err != nil {
		t.Fatal(err)
	}
	has(first)
	if _, err := h.RotateUntil("main", "producer", "", 0); err != nil { // This rotation is left unfinished.
		t.Fatal(err)
	}
	last, err := h.RotateUntil("main", "producer", "", 0)
	if err != nil {
		t.Fatal(err)
	}
	has(last.User.PublicKey)
	if err := last.Finish(); err != nil {
		t.Fatal(err)
	}
	has(last.User.PublicKey)
	if last.KeyFile != former || exists(former+nextSuffix) {
		t.Errorf("the key is in %s, want only %s", last.KeyFile, former)
	}
	if info, err := os.Stat(former); err != nil || info.Mode().Perm() != secretMode {
		t.Errorf("mode: %v %v", info.Mode(), err)
	}
	b, err := h.Basis()
	if err != nil {
		t.Fatal(err)
	}
	steps := 0
	for key := last.User.PublicKey; key != first; key = b.Rotated[key] {
		steps++
		if steps > 3 {
			t.Fatalf("the rotation chain does not lead to the original key: %v", b.Rotated)
		}
	}
}

// When a user's key is rotated to a public key that the caller supplies, the user's old seed file
// is deleted.
func TestRotationToSuppliedKeyDeletesSeed(t *testing.T) {
	h := initHome(t)
	former, err := h.KeyFile("main", "producer")
	if err != nil {
		t.Fatal(err)
	}
	_, pub, err := newSeed(nkeys.CreateUser)
	if err != nil {
		t.Fatal(err)
	}
	r, err := h.RotateUntil("main", "producer", pub, 0)
	if err == nil {
		err = r.Finish()
	}
	if err != nil || r.KeyFile != "" || r.User.PublicKey != pub || exists(former) {
		t.Fatalf("%+v %v", r, err)
	}
	operator, err := PublicKeyOf(h.KeysDir() + "/operator.nk")
	if err != nil {
		t.Fatal(err)
	}
	for name, key := range map[events.Principal]string{"producer": pub, "auditor": operator, "approver": "UX"} {
		if _, err := h.RotateUntil("main", name, key, 0); err == nil {
			t.Errorf("rotating %s to %s succeeded, want an error", name, key)
		}
	}
	if _, err := h.RotateUntil("main", "nobody", "", 0); !errors.Is(err, ErrUnknownUser) {
		t.Errorf("unknown user: %v", err)
	}
}
