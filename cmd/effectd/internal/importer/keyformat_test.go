package importer

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

func TestImportedKeyFitsItsHeader(t *testing.T) {
	const body, whole = `requestBody: {content: {application/json: {schema: {type: object}}}, required: true},`, `ek_[0-9a-f]{64}`
	const uuid = `[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}`
	for _, c := range []struct{ schema, key, note string }{
		{`{type: string}`, whole, "gets the ledger's key of 67 characters"},
		{`{maxLength: 67, pattern: '^\w+$'}`, whole, "gets the ledger's key of 67 characters"},
		{`{maxLength: 64}`, `[0-9a-f]{40}`, "160 bits"},
		{`{$ref: '#/x/key'}`, `[0-9a-f]{32}`, "128 bits"},
		{`{anyOf: [{$ref: '#/x/loop'}, {type: 'null'}]}`, `[0-9a-f]{40}`, "160 bits"},
		{`{pattern: '^[a-zA-Z0-9-]+$'}`, `[0-9a-f]{40}`, "160 bits"},
		{`{format: uuid}`, uuid, "122 bits"},
		{`{minLength: 36, maxLength: 36}`, uuid, "122 bits"},
		{`{pattern: '^` + uuid + `$'}`, uuid, "122 bits"},
		{`{maxLength: 64, pattern: '^(?!x)'}`, `[0-9a-f]{40}`, "is not supported"},
	} {
		for _, name := range []string{"Idempotency-Key", "X-Idempotency-Key", "Shop-Idempotency-Key"} {
			for _, body := range []string{body, ""} {
				all, err := FromOpenAPI(API{}, fmt.Appendf(nil, "openapi: 3.1.0\nservers: [{url: 'https://shop.example'}]\n"+
					"x: {key: {maxLength: 39}, loop: {maxLength: 50, allOf: [{$ref: '#/x/loop'}]}}\n"+
					"paths: {/mail: {post: {%s parameters: [{in: header, name: %s, required: true, schema: %s}]}}}", body, name, c.schema), "")
				if err != nil {
					t.Fatal(err)
				}
				contract := compile(t, all[0])
				call, err := contract.HTTPSend(operation.Input{Payload: mustParsePayload(t, `{"body":{}}`),
					IdempotencyKey: events.IdempotencyKey("ek_" + events.DigestOf("step"))})
				headers := fmt.Sprint(call.Header)
				if err != nil || len(regexp.MustCompile(`\[`+name+` `+c.key+`\]`).FindAllString(headers, -1)) != 1 {
					t.Errorf("%s: headers = %s, error = %v; want %s once, with a key like %s", c.schema, headers, err, name, c.key)
				}
				if len(call.Body) == 0 && strings.Count(headers, "Idempotency-Key") != 1 {
					t.Errorf("%s: headers without a body = %s, want only %s, because proxies repeat others", c.schema, headers, name)
				}
				file, _ := all[0].File()
				notes := strings.Join(file.Notes, "\n")
				if !strings.Contains(notes, c.note) || !strings.Contains(notes, name) {
					t.Errorf("%s: notes = %q, want %q with the header's name", c.schema, notes, c.note)
				}
				if contract.Supports()["key_enforced"] {
					t.Errorf("%s: the contract has key_enforced, want no promise about repeats", c.schema)
				}
			}
		}
	}
}

// A service that shortened the key could answer a new request with the result of another.
func TestKeyIsNotSentInAHeaderThatNoFormatFits(t *testing.T) {
	const definition = `{requestBody: {content: {application/json: {schema: {type: object}}}}, parameters: [{in: header, name: %s, required: %t, schema: %s}]}`
	for _, schema := range []string{`{maxLength: 31}`, `{pattern: '^[0-9]+$'}`} {
		for _, name := range []string{"Idempotency-Key", "Shop-Idempotency-Key"} {
			_, err := importEndpoint(t, API{}, "/x", fmt.Sprintf(definition, name, true, schema), "").File()
			if err == nil || !strings.Contains(err.Error(), "no format") {
				t.Errorf("required %s %s: error = %v, want the endpoint skipped", name, schema, err)
			}
			optional := compile(t, importEndpoint(t, API{}, "/x", fmt.Sprintf(definition, name, false, schema), ""))
			call, err := optional.HTTPSend(operation.Input{Payload: mustParsePayload(t, `{"body":{}}`)})
			if err != nil || strings.Contains(fmt.Sprint(call.Header), "Idempotency-Key") {
				t.Errorf("optional %s %s: headers = %v, error = %v; want no such header", name, schema, call.Header, err)
			}
		}
	}
}

// A GET cannot have the body that keeps a proxy from repeating it (invariant I1).
func TestGetThatRequiresAKeyIsImportedOnlyAsARead(t *testing.T) {
	all, err := FromOpenAPI(API{}, []byte("openapi: 3.0.0\nservers: [{url: 'https://shop.example'}]\n"+
		"paths: {/close: {get: {parameters: [{in: header, name: Idempotency-Key, required: true}]}}}"), "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := all[0].File(); err == nil || !strings.Contains(err.Error(), "repeated_by_proxy") {
		t.Errorf("error = %v, want repeated_by_proxy", err)
	}
	all[0].ReadOnly = true
	compile(t, all[0])
}

func TestOptionalKeyHeaderWithoutBodyNeedsNoFormat(t *testing.T) {
	all, err := FromOpenAPI(API{}, []byte("openapi: 3.0.0\nservers: [{url: 'https://shop.example'}]\n"+
		"paths: {/close: {post: {parameters: [{in: header, name: Idempotency-Key, schema: {maxLength: 64}}]}}}"), "")
	if err != nil {
		t.Fatal(err)
	}
	if c := compile(t, all[0]); c.Idempotency != nil {
		t.Errorf("idempotency = %+v, want none, because the section would send a header that proxies repeat", c.Idempotency)
	}
}

// The test edits each file as its note says.
func TestKeyThatIsLimitedInWordsHasANoteWithARemedy(t *testing.T) {
	const body = `requestBody: {content: {application/json: {schema: {type: object}}}}`
	section := regexp.MustCompile(`add (idempotency: \{.*"\})`)
	for _, c := range []struct{ definition, rest, header string }{
		{body + `, parameters: [{in: header, name: Idempotency-Key, description: up to 64 characters}]`, "", "Idempotency-Key"},
		{body + `, parameters: [{in: header, name: X-Idempotency-Key, schema: {description: a UUID}}]`, "", "X-Idempotency-Key"},
		{`description: höchstens 40 Zeichen, parameters: [{in: header, name: Idempotency-Key, required: true}]`, "", "Idempotency-Key"},
		{body + `, description: Send a UUID as Idempotency-Key.`, "", "Idempotency-Key"},
		{body, "info: {description: An idempotency key has up to 64 characters.}", "Idempotency-Key"},
		{body, "", ""},
		{`description: This request is idempotent.`, "", ""},
	} {
		file, err := importEndpoint(t, API{}, "/x", "{"+c.definition+"}", c.rest).File()
		notes, text := strings.Join(file.Notes, "\n"), string(file.Text)
		if err != nil || strings.Contains(notes, "67 characters") != (c.header != "") {
			t.Fatalf("%+v: notes = %q, error = %v; want the key's length only with a header", c, notes, err)
		}
		if c.header == "" {
			continue
		}
		if strings.Contains(notes, "remove the header") {
			text = regexp.MustCompile(`(?m)^  headers: .*\n`).ReplaceAllString(text, "")
		}
		contract, err := operation.Propose("x.yaml", []byte(text+section.FindStringSubmatch(notes)[1]+"\n"))
		if err != nil {
			t.Fatalf("%+v: the edited file does not load: %v", c, err)
		}
		call, err := contract.HTTPSend(operation.Input{Payload: mustParsePayload(t, `{"body":{}}`), IdempotencyKey: events.IdempotencyKey("ek_" + events.DigestOf("step"))})
		headers := fmt.Sprint(call.Header)
		if err != nil || strings.Contains(headers, "ek_") || !regexp.MustCompile(`\[`+c.header+` [0-9a-f-]{36}\]`).MatchString(headers) {
			t.Errorf("%+v: headers = %s, error = %v; want only a UUID", c, headers, err)
		}
	}
}
