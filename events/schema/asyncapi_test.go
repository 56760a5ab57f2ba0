package schema

import (
	"encoding/json/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// asyncAPISchemaPath is the path of the published AsyncAPI 3.0 schema, which .ci/run installs.
const asyncAPISchemaPath = "../../bin/node_modules/@asyncapi/specs/schemas/3.0.0.json"

// The document is valid AsyncAPI 3.0.
func TestAsyncAPIIsValid(t *testing.T) {
	tiertest.System(t)
	text, err := os.ReadFile(filepath.FromSlash(asyncAPISchemaPath))
	if err != nil {
		t.Skipf("the schema of AsyncAPI is not installed: %v", err)
	}
	of, err := jsonschema.UnmarshalJSON(strings.NewReader(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	c := jsonschema.NewCompiler()
	if err := c.AddResource("asyncapi.json", of); err != nil {
		t.Fatal(err)
	}
	s, err := c.Compile("asyncapi.json")
	if err != nil {
		t.Fatal(err)
	}
	document := string(AsyncAPI("1.0.0"))
	if err := validate(t, s, document); err != nil {
		t.Error(err)
	}
	if validate(t, s, strings.Replace(document, `"action":"receive"`, `"action":"absurd"`, 1)) == nil {
		t.Error("the schema accepts an invalid document")
	}
}

// Every `$ref` in the AsyncAPI document resolves, and the document has an operation and a reply for
// every API verb.
func TestAsyncAPIIsComplete(t *testing.T) {
	var document map[string]any
	if err := json.Unmarshal(AsyncAPI("1.0.0"), &document); err != nil {
		t.Fatal(err)
	}
	at := func(ref string) (found any) {
		found = document
		for name := range strings.SplitSeq(strings.TrimPrefix(ref, "#/"), "/") {
			inner, _ := found.(map[string]any)
			found = inner[strings.ReplaceAll(strings.ReplaceAll(name, "~1", "/"), "~0", "~")]
		}
		return found
	}
	refs := 0
	var walk func(v any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			if ref, is := v["$ref"].(string); is {
				refs++
				if at(ref) == nil {
					t.Errorf("%s does not resolve", ref)
				}
			}
			for _, inner := range v {
				walk(inner)
			}
		case []any:
			for _, inner := range v {
				walk(inner)
			}
		}
	}
	walk(document)
	if refs == 0 {
		t.Error("the test finds no reference")
	}
	for _, v := range wire.Verbs() {
		answers, _ := at("channels/" + string(v) + ".reply/messages").(map[string]any)
		for _, reply := range RepliesOf(v) {
			if answers[reply] == nil {
				t.Errorf("%s is not listed as a reply to %s", reply, v)
			}
		}
		operation, _ := at("operations/" + string(v)).(map[string]any)
		if operation["summary"] == "" || operation["summary"] == nil || operation["reply"] == nil || All()[ReplyOf(v)] == nil {
			t.Errorf("%s: %v", v, operation)
		}
	}
}
