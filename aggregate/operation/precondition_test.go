package operation

import (
	"errors"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestRequiredPreconditionRejectsBlankAndWildcard(t *testing.T) {
	contract := func(settings string) *Contract {
		return mustPropose(t, postContract("", "precondition: {from: precondition.v, "+settings+"}"))
	}
	of := func(v string) events.Raw { return events.CanonicalOf(map[string]any{"v": v}) }
	required, optional := contract("header: If-Match, required: true"), contract("header: If-Match")
	for _, v := range []string{" ", "\t", "\u00a0\u200b", ",", `""`, "*", " * ", `"*"`, "W/*", `"a", *`} {
		if err := required.CheckPrecondition(of(v)); !errors.Is(err, ErrNoPrecondition) {
			t.Errorf("%q: got %v", v, err)
		}
		if err := required.CheckPreconditionIn(2, of(v)); err != nil {
			t.Errorf("%q in a log of format 2: %v", v, err)
		}
		if err := optional.CheckPrecondition(of(v)); (err == nil) != strings.Contains(v, "*") {
			t.Errorf("%q where none is required: %v", v, err)
		}
	}
	for _, v := range []string{`"7"`, `W/"a*"`, "0", `"a", "b"`, "/"} {
		if err := required.CheckPrecondition(of(v)); err != nil {
			t.Errorf("%q: %v", v, err)
		}
	}
	inBody := mustPropose(t, postContract("body: '[precondition.uid]'", "precondition: {from: precondition.rv, required: true}"))
	for raw, want := range map[string]error{`{"rv":"1","uid":""}`: ErrNoPrecondition, `{"rv":"1","uid":"*"}`: ErrNoPrecondition, `{"note":"","rv":"1","uid":"u"}`: nil} {
		if err := inBody.CheckPrecondition(events.Raw(raw)); !errors.Is(err, want) {
			t.Errorf("%s in the body: got %v", raw, err)
		}
	}
	for _, raw := range []string{`{"rv":"1"}`, `{"rv":"1","uid":"*"}`} {
		if err := inBody.CheckPrecondition(events.Raw(raw)); !errors.Is(err, ErrNoPrecondition) || !strings.Contains(err.Error(), "field uid") {
			t.Errorf("%s in the body: got %v", raw, err)
		}
	}
	for _, uid := range []string{`has(precondition.uid) ? precondition.uid : ""`, `precondition.?uid.orValue("")`, `"uid" in precondition ? precondition.uid : ""`,
		`precondition.rv == "2" ? precondition.uid : precondition.rv`, `precondition.?rv.orValue(precondition.uid)`, `precondition.rv == "1" || precondition.uid == "u"`} {
		guarded := mustPropose(t, postContract("body: '["+uid+"]'", "precondition: {from: precondition.rv, required: true}"))
		if err := guarded.CheckPrecondition(events.Raw(`{"rv":"1"}`)); err != nil {
			t.Errorf("%s: %v", uid, err)
		}
	}
	if err := contract("header: If-None-Match, required: true").CheckPrecondition(of("*")); err != nil {
		t.Errorf("If-None-Match: *: %v", err)
	}
}

func TestPreconditionCanBeSentInBodyOrURL(t *testing.T) {
	const section = "precondition: {from: precondition.rv, required: true}"
	for text, want := range map[string]string{
		postContract(`body: '{"uid": precondition.uid, "rv": precondition.rv}'`, section):                   `/ping {"rv":"7/8","uid":"u"}`,
		strings.Replace(postContract("body: none", section), "/ping\n", "/ping?rv=${precondition.rv}\n", 1): "/ping?rv=7%2F8 ",
	} {
		c, in := mustPropose(t, text), newInputWithPayload(t, `{}`)
		in.Precondition = events.Raw(`{"rv":"7/8","uid":"u"}`)
		call, err := c.HTTPSend(in)
		if got := call.URL + " " + string(call.Body); err != nil || got != "https://api.example"+want {
			t.Errorf("got %s, %v", got, err)
		}
		for _, h := range call.Header {
			if h[1] == "7/8" {
				t.Errorf("sent as a header: %q", h)
			}
		}
	}
}
