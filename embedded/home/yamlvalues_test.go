package home

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestAmbiguousYAMLValuesAreRejected(t *testing.T) {
	type example struct {
		Task    string         `yaml:"task"`
		Payload map[string]any `yaml:"payload"`
	}
	for _, c := range []struct {
		into       any
		text, want string
	}{
		{new(Config), "limits:\n  effect_records: \"20.000\"\n", "x:2:19: effect_records: expected an integer"},
		{new(Config), "limits: {effect_records: '020000'}\n", "expected an integer"},
		{new(Config), "limits:\n  effect_records: y\n", "x:2:19: effect_records: expected an integer"},
		{new(Config), "limits: 3\n", "x:1:9: limits: expected a mapping"},
		{new(Config), "node: a\nbackup:\n", ""},
		{new(Config), "backup: /a\tb\n", "drops tabs"},
		{new(Config), "place: 1.10\n", "YAML interprets 1.10 as 1.1"},
		{new(Config), "node: [a]\n", "node: expected a string"},
		{new(Config), "limits:\n  # nothing\nplace: 12\nreplicas: '3'\nbackup: ''\n", ""},
		{new(usersFile), "users:\n- role: producer\n  expires_at:\n", "x:3:3: expires_at is empty"},
		{new(usersFile), "users:\n- role: producer\n  expires_at: ''\n", "x:3:3: expires_at is empty"},
		{new(usersFile), "users:\n- log: ~\n", "log is empty"},
		{new(usersFile), "users:\n- log: no\n", "log: expected true or false"},
		{new(usersFile), "users:\n- operations: a\n", "operations: expected a list"},
		{new(usersFile), "users:\n- principal: 007\n", "007 is ambiguous in YAML"},
		{new(retiredFile), "retired:\n- version: 010\n", "x:2:12: version: 010 is ambiguous"},
		{new([]example), "- payload: {amount: 020000}\n", "x:1:21: amount: 020000 is ambiguous"},
		{new([]example), "- payload: {amount: 20,000}\n", "000 is ambiguous"},
		{new([]example), "- payload: &p {items: [20.000]}\n", "write either 20000 or 20"},
		{new([]example), "- &a {task: &t x, payload: {zip: '01234', rate: 1.5, note: null}}\n- <<: *a\n- task: *t\n- *a\n", ""},
	} {
		if err := ParseYAML("x", []byte(c.text), c.into); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.text, err, c.want)
		}
	}
}

// If an earlier version of effectd accepted a file with an ambiguous value, the file is still
// interpreted in the same way until someone edits it.
func TestLegacyFilesAreAcceptedUntilEdited(t *testing.T) {
	h := initHome(t)
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(h.ConfigFile(), []byte(text), fileMode); err != nil {
			t.Fatal(err)
		}
	}
	const ambiguous = "limits: {effect_records: '2000.000'}\n"
	write(ambiguous)
	if _, err := h.LoadConfig(); err == nil {
		t.Fatal("a new ledger accepts the file")
	}
	// Simulate a directory left by an earlier version.
	if err := h.Rebase(func(b *Basis) { b.Inherited = nil }); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		c, err := h.LoadConfig()
		if err != nil || c.Limits.EffectRecords != 2000 {
			t.Fatal(c.Limits, err)
		}
		if tolerated, err := h.Inherit(); err != nil || len(tolerated) != 1 {
			t.Fatal(tolerated, err)
		}
	}
	write(ambiguous + "node: a\n")
	if _, err := h.LoadConfig(); err == nil {
		t.Error("the edited file is accepted")
	}
}

// When users.yaml is written, any name that YAML would otherwise parse as a number, a boolean or
// null is quoted.
func TestNumericLookingNamesAreQuoted(t *testing.T) {
	h := initHome(t)
	for _, name := range []events.Principal{"007", "08", "1_000", "1e3", "0x10", "0b1", "-01", "0_1", "null", "true", "12"} {
		if _, _, err := h.AddUser(NewUser{Principal: name, Role: events.RoleProducer}); err != nil {
			t.Fatal(err)
		}
		users, err := h.Users()
		if err != nil || !slices.ContainsFunc(users, func(u events.User) bool { return u.Principal == name }) {
			t.Fatalf("%s: %v", name, err)
		}
	}
}
