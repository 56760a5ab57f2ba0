package operation

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

func pagedContract(next string) string {
	if next != "" {
		next = "    next: " + quoteYAML(next) + "\n"
	}
	return postContract("auth: {kind: basic, user: U}", `secrets: [U]
reconcile:
  query:
    url: https://api.example/list?key=${idempotency_key}
`+next+`  rules:
    - when: response.json.data.exists(x, x.key == idempotency_key && x.done)
      outcome: succeeded
      provider_ref: response.json.data.filter(x, x.key == idempotency_key)[0].id
    - {when: response.json.canceled, outcome: no_effect, provider_ref: response.json.id}
    - {when: response.json.nothing, outcome: no_effect}
    - {when: "response.status == 404 || !response.json.data.exists(x, x.key == idempotency_key)", not_found: true}
`)
}

// newPageResponse returns a list response whose "next" field has the given JSON value.
func newPageResponse(items, next string) Response {
	return Response{Status: 200, Body: []byte(`{"data":[` + items + `],"next":` + next + `}`)}
}

func withLink(r Response, link string) Response {
	r.Headers = map[string]string{"link": link}
	return r
}

// A reconciliation query follows a paginated list from one page to the next (invariant O13).
func TestRunQueryFollowsPagination(t *testing.T) {
	const (
		member  = "response.json.next"
		other   = `{"key":"ek_2","done":true,"id":"theirs"}`
		ours    = `{"key":"ek_1","done":true,"id":"ours"}`
		pending = `{"key":"ek_1","done":false}`
		link    = `<https://api.example/p?a=1,2>; rel="next"`
	)
	more, last := newPageResponse(other, `"/p"`), newPageResponse(other, "null")
	body := func(text string) Response { return Response{Status: 200, Body: []byte(text)} }
	for _, tc := range []struct {
		name, next string
		pages      []Response
		want       string
	}{
		{"found on the first page", member, []Response{newPageResponse(ours, `"/p"`)}, "succeeded ours"},
		{"found on the last page allowed", member, append(slices.Repeat([]Response{more}, MaxPages-1), newPageResponse(other+","+ours, `"/p"`)), "succeeded ours"},
		{"absent from all pages", member, []Response{more, more, last}, "not found"},
		{"too many pages", member, slices.Repeat([]Response{more}, MaxPages), "more pages remain"},
		{"pending on an earlier page", member, []Response{newPageResponse(pending, `"/p"`), last}, "page 1 of the query results (status 200) does not prove"},
		{"without an id on an earlier page", member, []Response{newPageResponse(`{"key":"ek_1","done":true}`, `"/p"`), last}, "provider_ref does not evaluate to a valid provider reference"},
		{"found after an unmatched page", member, []Response{newPageResponse(pending, `"/p"`), newPageResponse(ours, "null")}, "succeeded ours"},
		{"expired cursor", member, []Response{more, {Status: 404}}, "page 2 of the query results (status 404)"},
		{"404 at once", member, []Response{{Status: 404}}, "not found"},
		{"rate limit on a later page", member, []Response{more, {Status: 429}}, "page 2 of the query results (status 429)"},
		{"next is missing", member, []Response{body(`{"data":[]}`)}, "cannot be computed"},
		{"next is empty", member, []Response{newPageResponse("", `""`)}, "does not evaluate to a URL or null"},
		{"next is a number", member, []Response{newPageResponse("", `2`)}, "does not evaluate to a URL or null"},
		{"next has a space", member, []Response{newPageResponse("", `"/p?a b"`)}, "does not evaluate to a URL or null"},
		{"another host", member, []Response{newPageResponse("", `"//other.example/p"`)}, "outside the query's origin"},
		{"another port", member, []Response{newPageResponse("", `"https://api.example:444/p"`)}, "outside the query's origin"},
		{"another scheme", member, []Response{newPageResponse("", `"http://api.example/p"`)}, "outside the query's origin"},
		{"credentials", member, []Response{newPageResponse("", `"https://u@api.example/p"`)}, "outside the query's origin"},
		{"the default port", member, []Response{newPageResponse("", `"https://API.example:443/p#f"`), last}, "not found"},
		{"cursor", `response.json.next != null ? "/p?after=" + url.encode(response.json.next) : null`, []Response{newPageResponse("", `"a b"`), last}, "not found"},
		{"Link", "response.links.?next", []Response{withLink(last, link), last}, "not found"},
		{"Link without next", "", []Response{withLink(last, link)}, "set reconcile.query.next"},
		{"has_more without next", "", []Response{body(`{"data":[` + other + `],"has_more":true}`)}, "has the member has_more); set reconcile.query.next"},
		{"a nested flag", "", []Response{body(`{"data":[],"pageInfo":{"hasNextPage":true}}`)}, "has the member hasNextPage"},
		{"a cursor without next", "", []Response{more}, "has the member next"},
		{"a page number", "", []Response{body(`{"data":[],"meta":{"next_page":2}}`)}, "has the member next_page"},
		{"a marker and no_effect", "", []Response{body(`{"nothing":true,"nextPageToken":"a"}`)}, "more pages remain"},
		{"found in spite of a marker", "", []Response{newPageResponse(ours, `"/p"`)}, "succeeded ours"},
		{"markers of the last page", "", []Response{body(`{"data":[],"has_more":false,"next_cursor":"","next_page":0,"next":null}`)}, "not found"},
		{"members that are no markers", "", []Response{body(`{"data":[{"key":"ek_2","refunds":{"has_more":true}}],"next_payout":"May"}`)}, "not found"},
		{"Link to earlier pages", "", []Response{withLink(last, `</p?rel=next>; rel="prev"`)}, "not found"},
		{"found in spite of Link", "", []Response{withLink(newPageResponse(ours, "null"), link)}, "succeeded ours"},
		{"no_effect by absence", "", []Response{withLink(body(`{"nothing":true}`), link)}, "more pages remain"},
		{"no_effect by a record", "", []Response{withLink(body(`{"canceled":true,"id":"c"}`), link)}, "no_effect c"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, in, requests := mustPropose(t, pagedContract(tc.next)), newInputWithPayload(t, `{}`), 0
			f, err := c.RunQuery(in, func(call Call) (Response, error) {
				if !strings.HasPrefix(call.URL, "https://api.example/") || strings.Contains(call.URL, "#") || call.Secrets["U"] == "" || requests == len(tc.pages) {
					t.Fatalf("unexpected request %d: %+v", requests+1, call)
				}
				requests++
				return tc.pages[requests-1], nil
			})
			got := fmt.Sprint(f.Verdict.Outcome, " ", f.Verdict.ProviderRef)
			if !f.Matched {
				got = f.Verdict.NoMatch()
			}
			if f.Verdict.NotFound {
				got = "not found"
			}
			if err != nil || !strings.Contains(got, tc.want) || requests != len(tc.pages) || f.Pages != requests {
				t.Errorf("got %q after %d pages (%v), want %q", got, requests, err, tc.want)
			}
			// The first page alone must never lead to a more definite verdict than reading all of
			// the pages does.
			if v, ok := queryOnePage(c, tc.pages[0], in); ok != (f.Matched && requests == 1) || !ok && v.NotFound {
				t.Errorf("the first page alone: got %+v, %t", v, ok)
			}
		})
	}
}

// A `not_found` rule is allowed to check whether the response is the last page of the results
// (invariant O13).
func TestNotFoundRuleCanCheckForLastPage(t *testing.T) {
	const (
		absent  = " && !response.json.data.exists(x, x.key == idempotency_key)"
		hasMore = `response.json.has_more ? "/p?after=" + response.json.data[0].key : null`
		other   = `"data":[{"key":"ek_2"}]`
		pending = `"data":[{"key":"ek_1"}]`
	)
	object := func(members string) Response { return Response{Status: 200, Body: []byte("{" + members + "}")} }
	list := func(content string) Response { return Response{Status: 200, Body: []byte("<L>" + content + "</L>")} }
	more, last := object(other+`,"has_more":true`), object(`"data":[],"has_more":false`)
	for _, tc := range []struct {
		name, next, when string
		pages            []Response
		notFound         bool
	}{
		{"flag", hasMore, "!response.json.has_more" + absent, []Response{more, more, last}, true},
		{"cursor", "response.json.meta.?next", "!has(response.json.meta.next)" + absent,
			[]Response{object(other + `,"meta":{"next":"/p"}`), object(other + `,"meta":{}`)}, true},
		{"Link", "response.links.?next", `!("next" in response.links)` + absent, []Response{withLink(more, "</p>; rel=next"), last}, true},
		{"header", `response.headers[?"x-next"]`, `!("x-next" in response.headers)` + absent,
			[]Response{{Status: 200, Headers: map[string]string{"x-next": "/p"}, Body: more.Body}, last}, true},
		{"XML", `response.xml.L.More == "true" ? "/p" : null`, `response.xml.L.More == "false" && response.xml.L.Key != idempotency_key`,
			[]Response{list("<More>true</More><Key>ek_2</Key>"), list("<More>false</More><Key>ek_3</Key>")}, true},
		{"on an earlier page", hasMore, "!response.json.has_more" + absent,
			[]Response{more, object(pending + `,"has_more":true`), last}, false},
		{"items that the rule does not examine", hasMore, "!response.json.has_more && size(response.json.data) == 0",
			[]Response{more, last}, false},
		{"next reads the whole list", `size(response.json.data) > 0 ? "/p" : null`, "size(response.json.data) == 0",
			[]Response{object(pending), last}, false},
		{"another member", hasMore, "!response.json.has_more && !has(response.json.partial)" + absent,
			[]Response{object(other + `,"has_more":true,"partial":true`), last}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := mustPropose(t, postContract("", "reconcile:\n  query: {url: https://api.example/list, next: "+quoteYAML(tc.next)+"}\n"+
				"  rules: [{when: "+quoteYAML(tc.when)+", not_found: true}]"))
			requests := 0
			f, err := c.RunQuery(newInputWithPayload(t, `{}`), func(Call) (Response, error) {
				requests++
				return tc.pages[requests-1], nil
			})
			if err != nil || requests != len(tc.pages) || f.Matched != tc.notFound || f.Verdict.NotFound != tc.notFound {
				t.Errorf("got %+v after %d pages (%v), want not found: %t", f.Verdict, requests, err, tc.notFound)
			}
		})
	}
}

func TestRunQueryStopsOnSendError(t *testing.T) {
	lost := errors.New("connection lost")
	f, err := mustPropose(t, pagedContract("response.json.next")).RunQuery(newInputWithPayload(t, `{}`), func(call Call) (Response, error) {
		if strings.HasSuffix(call.URL, "/p") {
			return Response{}, lost
		}
		return newPageResponse("", `"/p"`), nil
	})
	if !errors.Is(err, lost) || f.Matched || f.Verdict.NotFound {
		t.Errorf("got %+v, %v", f, err)
	}
}

func TestParseLinks(t *testing.T) {
	got := parseLinks(`</a,b;c>; title="x, \"y\"; rel=up"; REL = "Next last", </d>;rel=prev, </e>; rel=next, junk`)
	if want := (map[string]string{"next": "/a,b;c", "last": "/a,b;c", "prev": "/d"}); !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestQueryExpressionsCanUseSentAt(t *testing.T) {
	c := mustPropose(t, postContract("", `reconcile:
  query:
    method: POST
    url: https://api.example/q?a=${sent_at}&b=${int(sent_at) - 60}&c=${string(sent_at - duration("1h"))}
    body: '{"from": [sent_at]}'
  rules: [{when: timestamp(response.json.at) >= sent_at, outcome: succeeded}]`))
	in := newInputWithPayload(t, `{}`)
	if _, err := c.HTTPQuery(in); !errors.Is(err, ErrUnsendable) {
		t.Errorf("without a time: %v", err)
	}
	in.SentAt = time.Unix(1_700_000_000, 0).In(time.FixedZone("", 3600))
	call, err := c.HTTPQuery(in)
	if err != nil || call.URL != "https://api.example/q?a=2023-11-14T22%3A13%3A20Z&b=1699999940&c=2023-11-14T21%3A13%3A20Z" ||
		string(call.Body) != `{"from":["2023-11-14T22:13:20Z"]}` {
		t.Errorf("got %s %s, %v", call.URL, call.Body, err)
	}
	if _, ok := queryOnePage(c, Response{Status: 200, Body: []byte(`{"at":"2024-01-01T00:00:00Z"}`)}, in); !ok {
		t.Error("a rule cannot read sent_at")
	}
}
