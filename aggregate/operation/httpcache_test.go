package operation

import (
	"slices"
	"testing"
)

func TestRequestsThatACacheMayAnswerForbidThat(t *testing.T) {
	const head = "name: ping\nversion: 1\ninput: {type: object}\nresource: ping\n"
	const get, post = `adapter: {kind: http, method: GET, url: "https://api.example/send"}`, `adapter: {kind: http, method: POST, url: "https://api.example/send"}`
	for name, c := range map[string]struct {
		text   string
		render func(*Contract, Input) (Call, error)
		want   [][2]string
	}{
		"an action by GET":  {get, (*Contract).HTTPSend, [][2]string{{"Cache-Control", "no-cache"}, {"Pragma", "no-cache"}}},
		"an action by POST": {post, (*Contract).HTTPSend, nil},
		"a preview": {post + "\n" + `preview: {query: {url: "https://api.example/state"}, show: response.json, guarantees: nothing, checked_again: nothing}`,
			(*Contract).HTTPPreview,
			[][2]string{{"Cache-Control", "no-cache"}, {"Pragma", "no-cache"}}},
		"a query with its own header": {post + `
reconcile:
  query: {url: "https://api.example/${idempotency_key}", headers: {cache-control: max-age=60}}
  rules: [{when: response.status == 200, outcome: succeeded}]`, (*Contract).HTTPQuery,
			[][2]string{{"cache-control", "no-cache, max-age=60"}, {"Pragma", "no-cache"}}},
	} {
		call, err := c.render(mustCompile(t, head+c.text+"\n"), testInput(t))
		got := slices.DeleteFunc(call.Header, func(h [2]string) bool { return h[0] == "Content-Type" || h[0] == "Idempotency-Key" })
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: headers = %q, error = %v; want %q", name, got, err, c.want)
		}
	}
}

func TestCachedResponseProvesNoActionByGET(t *testing.T) {
	for _, c := range []struct {
		method, age string
		matches     bool
	}{{"GET", "30", false}, {"GET", "0", true}, {"POST", "1", true}} {
		contract := mustCompile(t, "name: ping\nversion: 1\ninput: {type: object}\nresource: ping\noutcomes: [{when: response.status == 200, outcome: succeeded}]\n"+
			"adapter: {kind: http, method: "+c.method+`, url: "https://api.example/send"}`+"\n")
		if _, matches := contract.Classify(Response{Status: 200, Headers: map[string]string{"age": c.age}}, testInput(t)); matches != c.matches {
			t.Errorf("%s with Age %s: a rule matches: %v, want %v", c.method, c.age, matches, c.matches)
		}
	}
}
