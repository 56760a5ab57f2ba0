package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A new ledger is limited only by disk space, unless it is created with the local profile.
func TestInitProfiles(t *testing.T) {
	t.Parallel()
	limits := func(flags ...string) (records, bytes int64) {
		dir := filepath.Join(t.TempDir(), "data")
		effectd(t, append([]string{"init", "--data", dir}, flags...)...).want(t, 0)
		defer stopNode(t, serve(t, dir))
		l := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir).want(t, 0)).Limits
		return l.EffectRecords, l.LiveBytes
	}
	if records, bytes := limits("--profile", "local"); records != 10_000 || bytes != 64<<20 {
		t.Errorf("local keeps %d records of %d bytes", records, bytes)
	}
	if records, bytes := limits(); records != 0 || bytes != 0 {
		t.Errorf("the default is limited to %d records of %d bytes", records, bytes)
	}
}

// `policy apply` reports changes to the limits and users exactly once, even if the policy is
// unchanged.
func TestPolicyApplyReportsLimitAndUserChanges(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	says := func(line string, args ...string) {
		t.Helper()
		if out := do(args...).out; !regexp.MustCompile("(?m)^" + line + "$").MatchString(out) {
			t.Errorf("no line %q:\n%s", line, out)
		}
	}
	do("init", "--profile", "local")
	node := serve(t, dir)
	says("profile +local", "ledger", "status")

	writeFileInDir(t, dir, "effectd.yaml", "limits: {profile: service}\n")
	says("also changed +limits", "policy", "apply")

	h, err := home.Open(dir, "")
	if err == nil {
		_, _, err = h.AddUser(home.NewUser{Principal: "second", Role: events.RoleProducer})
	}
	if err != nil {
		t.Fatal(err)
	}
	if out := do("policy", "apply", "--json").out; !strings.Contains(out, `"changed":false,"known":true,"also_changed":["users"]`) {
		t.Errorf("only a user was added: %s", out)
	}
	if out := do("policy", "apply").out; strings.Contains(out, "also changed") {
		t.Errorf("nothing changed: %s", out)
	}
	says("profile +service", "ledger", "status")

	for _, c := range []struct{ limits, want string }{
		{"{}", "garbage collection is now on"},
		{"{effect_records: 5000}", "garbage collection now starts sooner"},
		{"{effect_records: 6000}", ""},
	} {
		writeFileInDir(t, dir, "effectd.yaml", "limits: "+c.limits+"\n")
		if got := regexp.MustCompile("garbage collection[^,]*").FindString(do("policy", "apply").err); got != c.want {
			t.Errorf("warning for the limits %s = %q, want %q", c.limits, got, c.want)
		}
	}
	do("list", "--csv", "--run-id", "r").wantStderr(t, "omits any that have been collected")
	stopNode(t, node)
	says("collection +on, .*", "policy", "apply")
}
