package hint_test

import (
	"testing"

	"github.com/effectd/effectd/events/base/hint"
	_ "github.com/effectd/effectd/events/testkit/tiertest"
)

func TestCommandQuotesItsValues(t *testing.T) {
	retry := hint.New("retry", "--operation %s", "pay")
	forTenant := retry
	forTenant.User = "eu/olga"
	for want, c := range map[string]hint.Command{
		"":                  {},
		"effectd attention": hint.New("attention", ""),
		"effectd task amend 'a b' --budget usd=5":    hint.New("task amend", "%s --budget %s=%s", "a b", "usd", 5),
		"effectd list --field 'to=%s; ls'":           hint.New("list", "--field to=%s", "%s; ls"),
		"effectd list --search='a=b c'":              hint.New("list", "--%s=%s", "search", "a=b c"),
		"effectd list --search ''":                   hint.New("list", "--search %s", ""),
		"effectd list --run-id='-a b' --step=--as":   hint.New("list", "--run-id %s --step %s", "-a b", "--as"),
		"effectd task close --reason TEXT -- -a":     hint.New("task close", "%s", "-a").With("--reason TEXT"),
		"effectd retry --operation pay --replace":    retry.With("--replace"),
		"effectd retry --operation pay":              retry,
		"effectd retry --as eu/olga --operation pay": forTenant,
	} {
		if got := c.String(); got != want {
			t.Errorf("command = %s, want %s", got, want)
		}
	}
}

func TestHasFlagIgnoresValues(t *testing.T) {
	c := hint.New("list", "--run-id %s --step %s --nats-context x", "--data", "a --as b")
	for flag, want := range map[string]bool{"run-id": true, "step": true, "data": false, "as": false, "nats": false} {
		if got := c.HasFlag(flag); got != want {
			t.Errorf("HasFlag(%q) = %t, want %t", flag, got, want)
		}
	}
}
