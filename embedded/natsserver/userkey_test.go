package natsserver

import (
	"strings"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
)

func TestUserKeysMustBeEd25519(t *testing.T) {
	pair, err := nkeys.CreatePairWithAlg(nkeys.PrefixByteUser, nkeys.AlgMLDSA44)
	if err != nil {
		t.Fatal(err)
	}
	other, err := pair.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	for field, set := range map[string]func(*events.User){
		"public_key": func(u *events.User) { u.PublicKey = other },
		"user_id":    func(u *events.User) { u.ID = other },
		"former_key": func(u *events.User) { u.FormerKey, u.FormerUntil = other, 1 },
	} {
		u := newTestUser(t, "main", "alice", events.RoleProducer).User
		set(&u)
		if err := CheckUsers([]events.User{u}); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("an ML-DSA key as %s: error = %v, want a refusal of that field", field, err)
		}
	}
}
