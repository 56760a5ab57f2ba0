package doctor

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

func TestCommandsOfFindingsSelectOneUser(t *testing.T) {
	doc := &Doctor{Data: filepath.Join(t.TempDir(), "data"), Now: time.Now}
	h, err := home.Init(doc.Data, home.InitOptions{Now: doc.Now()}, func(*home.Home) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	for name, role := range map[events.Principal]events.Role{"anna": events.RoleOperator, "bert": events.RoleOperator, "carl": events.RoleApprover} {
		if _, _, err := h.AddUser(home.NewUser{Tenant: "eu", Principal: name, Role: role}); err != nil {
			t.Fatal(err)
		}
	}
	for command, want := range map[string]string{
		"run effectd attention --as eu/operator":             "run effectd attention --as eu/anna",
		"effectd task amend --as eu/operator t --budget a=1": "effectd task amend --as eu/anna t --budget a=1",
		"effectd pending --as eu/approver;":                  "effectd pending --as eu/approver;",
		"effectd resume --as eu/operator-2":                  "effectd resume --as eu/operator-2",
		"effectd attention --as us/operator":                 "effectd attention --as us/NAME",
	} {
		found := doc.diagnoseAll(findings{Troubles: []string{command}, Warnings: []string{command}}, doc.listTenants(h))
		if len(found) != 2 {
			t.Fatalf("diagnoses = %+v, want a fault and a warning", found)
		}
		for _, d := range found {
			if !strings.Contains(d.Says+d.Do, want) {
				t.Errorf("diagnosis = %+v, want %q in it", d, want)
			}
		}
	}
}
