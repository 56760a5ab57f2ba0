package root

import (
	"errors"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
)

func TestGuessedCommandKeepsTheLedgerAndTheUser(t *testing.T) {
	for want, typed := range map[string][]string{
		"task tree? ":                            {"task", "list", "--json"},
		"task tree --data 'my data' ? ":          {"task", "list", "--data", "my data"},
		"task open --data=/d --as eu/ops ? ":     {"create", "task", "t", "--data=/d", "-b", "USD=1", "--as", "eu/ops"},
		"ledger status --nats a --nkey op.nk ? ": {"status", "--nats", "a", "--nkey", "op.nk"},
		"user list --data /d ? ":                 {"users", "--api-url", "u", "--data", "/d"},
		"submit? ":                               {"exec", "--", "--data", "/d"},
		"list? ":                                 {"ls", "--data"},
	} {
		got, isGuessed := errors.AsType[*clierr.UsageError](explainUnknownCommand(typed))
		if !isGuessed {
			t.Errorf("%q: no guess, want %q", typed, want)
		} else if !strings.HasPrefix(got.Next, "did you mean effectd "+want) {
			t.Errorf("%q: hint = %q, want %q", typed, got.Next, want)
		}
	}
}
