package guard

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

type fakeToolRecord struct {
	mu     sync.Mutex
	own    []string
	others map[string][]string
	err    error
}

func (r *fakeToolRecord) RecordTools(tools []string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = tools
	return r.err
}

func (r *fakeToolRecord) OtherTools() map[string][]string { return r.others }

func (r *fakeToolRecord) want(t *testing.T, tools ...string) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.own, tools) {
		t.Errorf("recorded tools = %q, want %q", r.own, tools)
	}
}

// wantAsked calls a tool, checks whether the call waits for approval, and ends it.
func (w *world) wantAsked(id int, tool string, want bool) {
	w.Helper()
	step := fmt.Sprint("step ", id)
	w.set(func() { w.hasDesktop = false })
	w.call(id, tool, step)
	if want {
		if got := w.wantClient("names no tool"); !strings.Contains(got, "effectd guard FILE --forget ") {
			w.Errorf("question = %s, want the command that removes the name", got)
		}
		w.wantEffect(step, wire.StatePrepared)
		return
	}
	w.respond(w.wantServer(tool), resultDone)
	w.wantClient("content")
}

// list relays one page of the client's own listing.
func (w *world) list(id int, params, result string) {
	w.Helper()
	w.client(fmt.Sprintf(`{"jsonrpc":"2.0","id":%d,"method":"tools/list","params":{%s}}`, id, params))
	w.respond(w.wantServer("tools/list"), result)
	w.wantClient("")
}

func TestUnmatchedAskMakesEveryWriteAsk(t *testing.T) {
	for ask, isAsked := range map[string]bool{
		"pay": false, "shop/pay": false, "*/pay": false, "look": false, "send": false, "mail/send": false, "delete_*": false,
		"pya": true, "Pay": true, "": true, "shpo/pay": true, "*/pya": true, "mail/pay": true, "shop/send": true, "mcp__shop__pay": true,
	} {
		t.Run(ask, func(t *testing.T) {
			record := &fakeToolRecord{others: map[string][]string{"mail": {"send"}}, err: errors.New("the disk is full")}
			inWorldWith(t, Choices{Allow: []string{"*"}, Ask: []string{"pay", ask}}, record, func(w *world) {
				w.wantAsked(1, "put", isAsked)
				record.want(t, "look", "pay", "put")
			})
		})
	}
}

func TestAskFollowsTheServersTools(t *testing.T) {
	record := &fakeToolRecord{}
	inWorldWith(t, Choices{Allow: []string{"*"}, Ask: []string{"pay"}}, record, func(w *world) {
		w.list(1, "", `"result":{"tools":[{"name":"pay"}],"nextCursor":"2"}`)
		record.want(t)
		w.list(2, `"cursor":"2"`, `"result":{"tools":[{"name":"put"}]}`)
		w.list(3, "", `"error":{"code":-32603,"message":"busy"}`)
		record.want(t, "pay", "put")
		w.wantAsked(4, "put", false)

		w.list(5, "", `"result":{"tools":[{"name":"pay_invoice"},{"name":"put"}]}`) // without an announcement
		record.want(t, "pay_invoice", "put")
		w.wantAsked(6, "pay_invoice", true)

		for i, tools := range []string{`{"name":"pay"},{"name":"put"}`, `{"name":"put"}`} {
			w.set(func() { w.tools = tools })
			w.server(`{"method":"notifications/tools/list_changed"}`)
			w.wantClient("list_changed")
			w.wantAsked(7+i, "put", i == 1)
		}
		record.want(t, "put")
	})
}

func TestRespelledAskDoesNotLeaveARead(t *testing.T) {
	choices := Choices{TrustHints: true, ReadOnly: []string{"get_*"}, Ask: []string{"get-secret", "Look"}}
	inWorldWith(t, choices, &fakeToolRecord{}, func(w *world) {
		w.set(func() { w.tools += `,{"name":"get_secret"},{"name":"get_time","annotations":{"readOnlyHint":true}}` })
		w.wantAsked(1, "get_secret", true)
		w.wantAsked(2, "look", true)
		w.wantAsked(3, "get_time", false)
	})
}

func TestUnmatchedAskDoesNotLeaveARead(t *testing.T) {
	for _, c := range []struct {
		readOnly, ask, tool string
		isAsked             bool
	}{
		{"p*", "pya", "pay", true},
		{"p*", "transfer", "pay", true},
		{"pay", "pya", "pay", true},
		{"put", "shpo/lok", "look", true},
		{"p*", "pay", "put", false},
		{"p*", "send", "put", false},
		{"p*", "delete_*", "put", false},
		{"put", "transfer", "put", false},
		{"*", "transfer", "look", false},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			record := &fakeToolRecord{others: map[string][]string{"mail": {"send"}}}
			inWorldWith(t, Choices{TrustHints: true, ReadOnly: []string{c.readOnly}, Ask: []string{c.ask}}, record, func(w *world) {
				w.wantAsked(1, c.tool, c.isAsked)
				if c.isAsked {
					w.client(`{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"` + c.tool + `"}}`) // without a step
					w.wantClient("--ask " + c.ask + " names no tool")
				}
			})
		})
	}
}

func TestAskPatternIgnoresCaseAndSeparators(t *testing.T) {
	for ask, want := range map[string]bool{"write-*": true, "Write*": true, "Files/*.file": true, "wri_*": false} {
		g := &guard{Config: Config{Name: "files", Choices: Choices{Allow: []string{"*"}, Ask: []string{ask}}}}
		isMatched := len(Unmatched(g.Ask, map[string][]string{"files": {"write_file"}})) == 0
		if isAsked := !g.isAllowed("write_file"); isAsked != want || isMatched != want {
			t.Errorf("--ask %s: asked, matched = %t, %t, want %t", ask, isAsked, isMatched, want)
		}
	}
}
