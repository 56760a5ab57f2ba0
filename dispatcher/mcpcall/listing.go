package mcpcall

import (
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// A Listing is what a server reports about itself. All of it must be treated as untrusted.
type Listing struct {
	Tools                    []Tool // each with its Definition
	Instructions             string
	HasResources, HasPrompts bool
}

// Listing returns the server's description of itself and of its tools.
func (s *Session) Listing() Listing {
	var greeting struct {
		Instructions string         `json:"instructions"`
		Capabilities map[string]any `json:"capabilities"`
	}
	_ = decode(s.link.greeting, &greeting) // a member of the wrong type is left out
	l := Listing{Tools: slices.Clone(s.Tools), Instructions: greeting.Instructions,
		HasResources: greeting.Capabilities["resources"] != nil, HasPrompts: greeting.Capabilities["prompts"] != nil}
	var definitions []jsontext.Value
	for _, body := range s.toolPages {
		var page struct {
			Tools []jsontext.Value `json:"tools"`
		}
		_ = decode(body, &page) // listTools has decoded the same page
		definitions = append(definitions, page.Tools...)
	}
	for i := range min(len(l.Tools), len(definitions)) {
		l.Tools[i].Definition = definitions[i]
	}
	return l
}

// maxToolListAge is how long a tool list may be reused (invariant P5).
const maxToolListAge = 10 * time.Second

// A toolList is a stdio server's list of tools, and the time and number of announced changes at
// which it was requested.
type toolList struct {
	tools   []Tool
	at      time.Time
	changes int64
}

// beginToolList must be called before the tools are requested, so that a change that is announced
// during the request invalidates the list. It returns nil for an HTTP server.
func (s *Session) beginToolList() *toolList {
	if s.link.process == nil {
		return nil
	}
	return &toolList{at: s.pool.Now(), changes: s.link.process.toolChanges.Load()}
}

// reuseToolList sets s.Tools to the most recent list if the session allows that and the list is
// still valid.
func (s *Session) reuseToolList() bool {
	l, p := s.link.toolList.Load(), s.link.process
	if !s.server.ReusesToolList || l == nil || s.pool.Now().Sub(l.at) > maxToolListAge || l.changes != p.toolChanges.Load() ||
		isClosed(p.ended) || isClosed(p.exited) {
		return false
	}
	s.Tools = l.tools
	return true
}
