package schema

import (
	"encoding/json/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// openAPIValidator is the path of a program that checks a document against the published OpenAPI
// schema and resolves the document's references. The program is installed by .ci/tools.
const openAPIValidator = "../../bin/node_modules/.bin/validate-api"

func TestOpenAPIIsValid(t *testing.T) {
	tiertest.System(t)
	if _, err := os.Stat(openAPIValidator); err != nil {
		t.Skipf("the OpenAPI validator is not installed: %v", err)
	}
	validate := func(document string) (string, error) {
		file := filepath.Join(t.TempDir(), "openapi.json")
		if err := os.WriteFile(file, []byte(document), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.CommandContext(t.Context(), openAPIValidator, file).CombinedOutput()
		return string(out), err
	}
	document := string(OpenAPI("1.0.0"))
	if out, err := validate(document); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	if _, err := validate(strings.Replace(document, "#/components/schemas/reply.task", "#/components/schemas/absent", 1)); err == nil {
		t.Error("the validator accepts an invalid document")
	}
}

// The OpenAPI document has a path for every API verb, and uses the same schemas as the AsyncAPI
// document.
func TestOpenAPIIsComplete(t *testing.T) {
	type components struct {
		Schemas map[string]any `json:"schemas"`
	}
	var open, async struct {
		Paths      map[string]map[string]any `json:"paths"`
		Components components                `json:"components"`
	}
	if err := json.Unmarshal(OpenAPI("1.0.0"), &open); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(AsyncAPI("1.0.0"), &async); err != nil {
		t.Fatal(err)
	}
	verbs := slices.DeleteFunc(wire.Verbs(), func(v wire.Verb) bool { return v == wire.LogRead })
	if len(open.Paths) != len(verbs) {
		t.Errorf("%d paths for %d verbs", len(open.Paths), len(verbs))
	}
	for _, v := range verbs {
		if open.Paths["/v1/"+string(v)]["post"] == nil {
			t.Errorf("%s has no path", v)
		}
		for _, name := range append(RepliesOf(v), "request."+string(v), "reply.error") {
			if got := open.Components.Schemas[name]; got == nil || !reflect.DeepEqual(got, async.Components.Schemas[name]) {
				t.Errorf("%s: schema %s is missing or differs", v, name)
			}
		}
	}
}
