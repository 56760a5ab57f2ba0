package operation

import (
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
)

var shortcutValues = []string{`null`, `true`, `""`, `"abc"`, `-1`, `0`, `1`, `2`, `3`, `1.5`, `9007199254740991`, `[]`, `{}`, `{"a":1}`, `{"a":null}`, `{"b":1}`}

func TestPlainAssertionsAgreeWithLibrary(t *testing.T) {
	accepted := 0
	for _, types := range []string{`"string"`, `"integer"`, `"number"`, `"object"`, `["string","integer","object"]`} {
		for keyword := range strings.FieldsSeq(`"title":"" "const":1 "enum":[1] "format":"email" "minLength":1 "maxLength":1 "pattern":"x"
			"contentEncoding":"base64" "contentMediaType":"application/json" "minimum":1 "minimum":-0.5 "minimum":18446744073709551616
			"maximum":2 "maximum":1.5 "exclusiveMinimum":1 "exclusiveMaximum":1 "multipleOf":2 "required":["a"] "minProperties":1
			"maxProperties":0 "dependentRequired":{"a":["b"]} "dependencies":{"a":["b"]}`) {
			text := `{"type":` + types + `,` + keyword + `}`
			doc, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
			if err != nil {
				t.Fatal(err)
			}
			c := jsonschema.NewCompiler()
			c.AssertFormat()
			c.AssertContent()
			c.AddResource("urn:test", doc)
			schema := c.MustCompile("urn:test")
			plain := newPlainAssertions(schema)
			for _, raw := range shortcutValues {
				if value, _ := decode([]byte(raw)); plain.accepts(value) {
					accepted++
					if err := schema.Validate(value); err != nil {
						t.Errorf("the shortcut for %s accepts %s, want %v", text, raw, err)
					}
				}
			}
		}
	}
	if accepted == 0 {
		t.Error("the shortcut accepted no value, want some")
	}
}

func TestFieldSelectionAgreesWithLibrary(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	documents := []string{`1`, `{}`, `{"a":1,"b":` + nested(events.MaxDepth-1) + `}`, `{"a":1,"b":[0` + strings.Repeat(",0", maxSelectedBytes/2-10) + `]}`}
	for _, value := range shortcutValues {
		documents = append(documents, `{"a":`+value+`}`)
	}
	for source, scopeOf := range map[string]func(string) *scope{
		"payload.a": func(text string) *scope {
			payload, _ := ParsePayload(events.Raw(text))
			return new(Contract).newScope(Input{Payload: payload})
		},
		"response.json.a": func(text string) *scope {
			return new(Contract).newResponseScope(Response{Status: 200, Body: []byte(text)}, Input{})
		},
	} {
		p, err := (&exprCompiler{format: events.NewestLogFormat}).compile(source, ruleVars)
		if err != nil {
			t.Fatal(err)
		}
		if p.selection.read(scopeOf(`{"a":1}`)) == nil {
			t.Errorf("%s has no shortcut, want one", source)
		}
		library := *p
		library.selection = fieldSelection{}
		for _, text := range documents {
			want, err := library.eval(scopeOf(text))
			if got := p.selection.read(scopeOf(text)); got != nil && got != want {
				t.Errorf("%s of %.40s = %v, want %v (%v)", source, text, got, want, err)
			}
		}
	}
}
