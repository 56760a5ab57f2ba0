package schema

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// verbColumns matches the generated columns of a row: the verb, its roles and its purpose.
var verbColumns = regexp.MustCompile("(?m)^\\| `([a-z]+\\.[a-z-]+)` \\|[^|]*\\|[^|]*\\|")

// The protocol page has one row for each verb, with the roles and summary from the table of verbs.
func TestProtocolPageIsCurrent(t *testing.T) {
	file := filepath.FromSlash("../../docs/reference/protocol.md")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var listed []wire.Verb
	current := verbColumns.ReplaceAllStringFunc(string(text), func(row string) string {
		verb := wire.Verb(verbColumns.FindStringSubmatch(row)[1])
		listed = append(listed, verb)
		var roles []string
		for _, role := range []events.Role{events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor, events.RoleExecutor} {
			if verb.Spec().Allows(role) {
				roles = append(roles, string(role))
			}
		}
		if len(roles) == 5 {
			roles = []string{"any"}
		}
		return fmt.Sprintf("| `%s` | %s | %s |", verb, strings.Join(roles, ", "), strings.TrimSuffix(verb.Spec().Summary, "."))
	})
	if diff := cmp.Diff(slices.Sorted(slices.Values(wire.Verbs())), slices.Sorted(slices.Values(listed))); diff != "" {
		t.Errorf("want one row for each verb (-code +page):\n%s", diff)
	}
	if *update {
		if err := os.WriteFile(file, []byte(current), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := cmp.Diff(string(text), current); diff != "" {
		t.Errorf("to regenerate: go test ./events/schema -run Current -update\n(-page +current):\n%s", diff)
	}
}
