package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

func TestAddAndRemoveUser(t *testing.T) {
	h := initHome(t)
	u, file, err := h.AddUser(NewUser{Principal: "alice", Role: events.RoleProducer})
	if err != nil {
		t.Fatal(err)
	}
	if file != filepath.Join(h.KeysDir(), "alice.nk") {
		t.Errorf("key file %s", file)
	}
	if pub, err := PublicKeyOf(file); err != nil || pub != u.PublicKey {
		t.Errorf("key: %s %v, want %s", pub, err, u.PublicKey)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != secretMode {
		t.Errorf("mode: %v %v", info.Mode(), err)
	}
	if _, _, err := h.AddUser(NewUser{Principal: "alice", Role: events.RoleAuditor}); !errors.Is(err, ErrUserExists) {
		t.Errorf("again: %v", err)
	}
	if pub, err := PublicKeyOf(file); err != nil || pub != u.PublicKey {
		t.Error("a refused user changed the key")
	}
	// A user with the same name in another tenant gets a separate key.
	v, other, err := h.AddUser(NewUser{Tenant: "acme", Principal: "alice", Role: events.RoleProducer})
	if err != nil || other != filepath.Join(h.KeysDir(), "acme.alice.nk") || v.PublicKey == u.PublicKey {
		t.Errorf("other tenant: %s %v", other, err)
	}
	for tenant, want := range map[events.Tenant]string{"main": file, "acme": other} {
		if got, err := h.KeyFile(tenant, "alice"); err != nil || got != want {
			t.Errorf("key file in %s: %s %v", tenant, got, err)
		}
	}
	users, err := h.Users()
	if err != nil || len(users) != 7 || !slices.IsSortedFunc(users, compareUsers) || users[0].Tenant != "acme" {
		t.Errorf("users: %v %v", users, err)
	}
	if err := h.RemoveUser("main", "alice"); err != nil {
		t.Fatal(err)
	}
	if exists(file) || !exists(other) {
		t.Error("the wrong key was deleted")
	}
	if err := h.RemoveUser("main", "alice"); !errors.Is(err, ErrUnknownUser) {
		t.Errorf("again: %v", err)
	}
	if _, err := h.KeyFile("main", "alice"); !errors.Is(err, ErrUnknownUser) {
		t.Errorf("key of a removed user: %v", err)
	}
	// A user who is added again under the same name gets a new key (invariant H6).
	w, _, err := h.AddUser(NewUser{Principal: "alice", Role: events.RoleProducer})
	if err != nil || w.PublicKey == u.PublicKey {
		t.Errorf("the old key was reused: %v", err)
	}
}

// AddUser replaces an orphaned key file that was left behind by a crash or by a removed user
// (invariant H6).
func TestOrphanKeyIsReplaced(t *testing.T) {
	h := initHome(t)
	seed, pub, err := newSeed(nkeys.CreateUser)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(h.KeysDir(), "bob.nk")
	if err := writeSeed(file, seed); err != nil {
		t.Fatal(err)
	}
	// Simulate a temporary file left by a crash.
	if err := os.WriteFile(file+".tmp", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	u, got, err := h.AddUser(NewUser{Principal: "bob", Role: events.RoleProducer})
	if err != nil || got != file || u.PublicKey == pub {
		t.Errorf("%v %s %v", u, got, err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != secretMode {
		t.Errorf("mode: %v %v", info.Mode(), err)
	}
}

func TestAddUserWithSuppliedKey(t *testing.T) {
	h := initHome(t)
	_, pub, err := newSeed(nkeys.CreateUser)
	if err != nil {
		t.Fatal(err)
	}
	u, file, err := h.AddUser(NewUser{Principal: "bob", Role: events.RoleExecutor, Operations: []string{"charge", "refund"}, PublicKey: pub})
	if err != nil || file != "" || u.PublicKey != pub || exists(filepath.Join(h.KeysDir(), "bob.nk")) {
		t.Fatalf("%v %q %v", u, file, err)
	}
	users, err := h.Users()
	if err != nil || !slices.ContainsFunc(users, func(o events.User) bool {
		return o.Principal == "bob" && slices.Equal(o.Operations, []string{"charge", "refund"})
	}) {
		t.Errorf("%v %v", users, err)
	}
	if err := h.RemoveUser("main", "bob"); err != nil {
		t.Error(err)
	}
}

func TestInvalidUsersAreRejected(t *testing.T) {
	h := initHome(t)
	before := fileModes(t, h.Dir())
	for _, u := range []NewUser{
		{Principal: "ledger", Role: events.RoleProducer}, {Tenant: "_", Principal: "x", Role: events.RoleProducer}, {Principal: "../x", Role: events.RoleProducer},
		{Principal: "A", Role: events.RoleProducer}, {Principal: "", Role: events.RoleProducer}, {Principal: "x", Role: "root"}, {Principal: "x"},
		{Principal: "x", Role: events.RoleProducer, Operations: []string{"charge"}}, {Principal: "x", Role: events.RoleProducer, PublicKey: "UX"},
	} {
		if _, _, err := h.AddUser(u); err == nil {
			t.Errorf("%+v accepted", u)
		}
	}
	if after := fileModes(t, h.Dir()); len(after) != len(before) {
		t.Errorf("left behind: %v", after)
	}
	for name, text := range map[string]string{
		"unknown key":   "users:\n  - {tenant: main, principal: a, rule: producer, public_key: x}\n",
		"reserved":      "users:\n  - {tenant: main, principal: ledger, role: producer, public_key: x}\n",
		"wrong type":    "users: 3\n",
		"duplicate key": "users: []\nusers: []\n",
	} {
		if err := os.WriteFile(h.UsersFile(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := h.Users(); err == nil || !strings.Contains(err.Error(), h.UsersFile()) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// No user is lost when users are added concurrently.
func TestConcurrentAddUserLosesNoUsers(t *testing.T) {
	h := initHome(t)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			if _, _, err := h.AddUser(NewUser{Principal: events.Principal(fmt.Sprint("u", i)), Role: events.RoleProducer}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if users, err := h.Users(); err != nil || len(users) != 13 {
		t.Errorf("%d users, %v", len(users), err)
	}
}

// The error for an invalid key file includes the file's path but not its contents (invariant H5).
func TestLoadKeyErrorOmitsFileContents(t *testing.T) {
	h := initHome(t)
	file := filepath.Join(t.TempDir(), "key")
	for _, text := range []string{"", "SUSECRET", "SAAMHU4H2P4BR4VJJOA5MCPNQ3LYXKMLEMMVS4DD7OCXRQLNTQCVOGXTSA\n"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := client.ReadKey(file)
		if err == nil || !strings.Contains(err.Error(), file) || text != "" && strings.Contains(err.Error(), strings.TrimSpace(text)) {
			t.Errorf("%q: %v", text, err)
		}
	}
	first, err := h.LedgerKeyFile()
	if err != nil {
		t.Fatal(err)
	}
	pub, err := PublicKeyOf(first)
	if err != nil {
		t.Fatal(err)
	}
	second, err := h.LedgerKeyFile()
	if err != nil || second != first {
		t.Fatal(second, err)
	}
	if again, err := PublicKeyOf(second); err != nil || again != pub {
		t.Error("the ledger's key changed")
	}
}

// The ledger's last operator cannot be removed, and neither can the last operator of a tenant that
// still has other users.
func TestLastOperatorCannotBeRemoved(t *testing.T) {
	h := initHome(t)
	remove := func(tenant events.Tenant, name events.Principal, want error) {
		t.Helper()
		if err := h.RemoveUser(tenant, name); !errors.Is(err, want) || (err == nil) != (want == nil) {
			t.Errorf("remove %s/%s: %v, want %v", tenant, name, err, want)
		}
	}
	add := func(tenant events.Tenant, name events.Principal, role events.Role) {
		t.Helper()
		if _, _, err := h.AddUser(NewUser{Tenant: tenant, Principal: name, Role: role}); err != nil {
			t.Fatal(err)
		}
	}
	remove("main", "operator", ErrLastOperator)
	add("other", "boss", events.RoleOperator)
	remove("main", "operator", ErrLastOperator) // tenant "main" still has a producer
	add("main", "second", events.RoleOperator)
	remove("main", "operator", nil)
	remove("main", "second", ErrLastOperator)
	add("other", "worker", events.RoleProducer)
	remove("other", "boss", ErrLastOperator)
	remove("other", "worker", nil)
	remove("other", "boss", nil) // allowed, because the tenant has no other users
	if file, err := h.KeyFile("main", "second"); err != nil || !exists(file) {
		t.Error(file, err)
	}
}

// PutBack restores every field of the user that TakeOut removed.
func TestPutBackRestoresUser(t *testing.T) {
	h := initHome(t)
	for _, n := range []NewUser{
		{Principal: "guest", Role: events.RoleAuditor, ExpiresAt: 1 << 61, NoLog: true},
		{Principal: "worker", Role: events.RoleExecutor, Operations: []string{"ship"}},
	} {
		if _, _, err := h.AddUser(n); err != nil {
			t.Fatal(err)
		}
		before, err := h.Users()
		if err != nil {
			t.Fatal(err)
		}
		gone, err := h.TakeOut("main", n.Principal)
		if err != nil {
			t.Fatal(err)
		}
		if err := h.PutBack(gone); err != nil {
			t.Fatal(err)
		}
		if after, err := h.Users(); err != nil || !reflect.DeepEqual(after, before) {
			t.Errorf("%s: %+v, want %+v; %v", n.Principal, after, before, err)
		}
	}
}
