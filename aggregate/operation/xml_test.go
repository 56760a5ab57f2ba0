package operation

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestParseXML(t *testing.T) {
	for document, want := range map[string]string{
		"\uFEFF<?xml version='1.0' encoding='UTF-8'?>\n<Error><Code>A&amp;B</Code><!-- c --><Key/></Error>\n": `{"Error":{"Code":"A&B","Key":""}}`,
		`<a xmlns="urn:a" xmlns:p="urn:p"><p:b id="1"> x </p:b><b><![CDATA[<y>]]></b><b/></a>`:                `{"a":{"b":[{"#text":"x","@id":"1"},"<y>",""]}}`,
		`<?xml version="1.0" encoding="US-ASCII"?><a>1</a>`:                                                   `{"a":"1"}`,
		"": "", "text": "", `{"a":1}`: "", "<a>": "", "<a></b>": "", "</a>": "", "<a/><a/>": "", "<a/>x": "", "<a>\xff</a>": "",
		`<!DOCTYPE a [<!ENTITY e "text">]><a>&e;</a>`:                                          "",
		strings.Repeat("<a>", maxResponseDepth+1) + strings.Repeat("</a>", maxResponseDepth+1): "",
	} {
		value, ok := parseXML([]byte(document))
		if ok != (want != "") || ok && string(events.CanonicalOf(value)) != want || !ok && value != nil {
			t.Errorf("%.60q: got %.100s, %t", document, events.CanonicalOf(value), ok)
		}
	}
}

// If a rule cannot be evaluated against the XML response, a later rule must not conclude "not
// found" (invariant O9).
func TestReconcileRulesOnXMLResponses(t *testing.T) {
	const ours, other = "<item><token>ek_1</token></item>", "<item><token>ek_2</token></item>"
	for _, tc := range []struct{ items, body, want string }{
		{`xml.children(response.xml.R.set, "item")`, "<R><set>" + ours + "</set></R>", "succeeded"},
		{`xml.children(response.xml.R.set, "item")`, "<R><set>" + other + ours + "</set></R>", "succeeded"},
		{`xml.children(response.xml.R.set, "item")`, "<R><set>" + other + "</set></R>", "not found"},
		{`xml.children(response.xml.R.set, "item")`, "<R><set/></R>", "not found"},
		{`xml.children(response.xml.R.set, "item")`, "<html><body/></html>", ""},
		{`xml.children(response.xml.R.set, "item")`, "<R><set>", ""},
		{`response.xml.R.set.item`, "<R><set>" + other + ours + "</set></R>", "succeeded"},
		{`response.xml.R.set.item`, "<R><set>" + ours + "</set></R>", ""},
	} {
		c := mustPropose(t, postContract("", strings.Replace(reconcileQueryYAML, "rules: [",
			"rules: [{when: '"+tc.items+".exists(i, i.token == idempotency_key)', outcome: succeeded}, ", 1)))
		v, ok := queryOnePage(c, Response{Status: 200, Body: []byte(tc.body)}, newInputWithPayload(t, `{}`))
		got := string(v.Outcome)
		if v.NotFound {
			got = "not found"
		}
		if got != tc.want || ok != (tc.want != "") {
			t.Errorf("%s in %s: got %+v", tc.items, tc.body, v)
		}
	}
}
