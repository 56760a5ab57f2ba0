package guard

import (
	"context"
	"encoding/json/jsontext"
	"maps"
	"slices"
	"strings"
	"time"
)

// These limit the guard's own listing of the tools.
const (
	listTimeout  = 20 * time.Second
	maxListPages = 1000
	maxListings  = 3 // of a server that changes its tools during each one
)

// A tool is what the guard needs from a tool's definition. The zero value is an unlisted write.
type tool struct {
	isRead       bool
	hasReadHint  bool
	stepArgument string // a read needs it while an unmatched name in Ask may mean it
}

// A catalog has the tools that the server has listed since it last announced a change.
type catalog struct {
	generation int
	tools      map[string]tool
	// listed has only the tools of the latest listing, because a server can drop one without announcing it.
	listed       map[string]tool
	isUnrecorded bool // listed is complete, and not in the [ToolRecord] yet
}

func newCatalog() catalog { return catalog{tools: map[string]tool{}, listed: map[string]tool{}} }

func (c *catalog) invalidate() {
	c.generation++
	clear(c.tools)
	clear(c.listed)
	c.isUnrecorded = false
}

// A listing is some consecutive pages of the server's tools.
type listing struct {
	tools             map[string]tool
	generation        int // of the catalog, when they were requested
	hasFirst, hasLast bool
}

// add takes in a listing, and reports whether its generation is current.
func (c *catalog) add(l listing) bool {
	if l.generation != c.generation {
		return false
	}
	if l.hasFirst {
		clear(c.listed)
	}
	maps.Copy(c.tools, l.tools)
	maps.Copy(c.listed, l.tools)
	c.isUnrecorded = l.hasLast
	return true
}

// readDefinition adds a tool to a list, and returns the definition for the client.
func (g *guard) readDefinition(text jsontext.Value, list map[string]tool) jsontext.Value {
	definition, err := parseObject(text)
	if err != nil {
		return text
	}
	name := stringOf(definition.get("name"))
	hasHint := definition.child("annotations").get("readOnlyHint").Kind() == 't'
	schema, argument := addStep(definition.get("inputSchema"))
	if g.countsAsRead(name, g.TrustHints && hasHint) {
		if _, isRepeated := list[name]; !isRepeated {
			list[name] = tool{isRead: true, hasReadHint: hasHint, stepArgument: argument}
		}
		return text
	}
	list[name] = tool{stepArgument: argument}
	return definition.with("inputSchema", schema).text()
}

// presentTools returns the response to the client's tools/list, in which each write takes a step.
func (g *guard) presentTools(m message, request forwardedRequest) []byte {
	result, list := m.child("result"), map[string]tool{}
	definitions := itemsOf(result.get("tools"))
	for i, text := range definitions {
		definitions[i] = g.readDefinition(text, list)
	}
	if result.has("tools") {
		g.catalog.add(listing{list, request.generation, !request.hasCursor, stringOf(result.get("nextCursor")) == ""})
	}
	if len(definitions) == 0 {
		return m.text()
	}
	return m.with("result", result.with("tools", arrayOf(definitions...)).text()).text()
}

// lookUpTool lists the server's tools, unless the catalog has the one that c calls.
func (g *guard) lookUpTool(c *call) {
	ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
	defer cancel()
	for range maxListings {
		g.mu.Lock()
		_, isDone := g.catalog.tools[c.tool]
		generation := g.catalog.generation
		g.mu.Unlock()
		if !isDone {
			list, isComplete := g.listTools(ctx, c.params.child("_meta"))
			g.locked(func() { isDone = g.catalog.add(listing{list, generation, len(list) > 0 || isComplete, isComplete}) })
			g.recordTools()
		}
		if isDone {
			return
		}
	}
}

// listTools returns the tools on the pages that the server delivers.
func (g *guard) listTools(ctx context.Context, meta object) (_ map[string]tool, isComplete bool) {
	list, params := map[string]tool{}, object{}
	meta = slices.DeleteFunc(meta, func(m member) bool { return !strings.HasPrefix(m.name, protocolMeta) })
	if len(meta) > 0 {
		params = params.with("_meta", meta.text())
	}
	for range maxListPages {
		page := g.exchange(ctx, envelope.with("method", quote(methodList)).with("params", params.text()), ctx.Err).child("result")
		for _, text := range itemsOf(page.get("tools")) {
			g.readDefinition(text, list)
		}
		if stringOf(page.get("nextCursor")) == "" {
			return list, page.has("tools")
		}
		params = params.with("cursor", page.get("nextCursor"))
	}
	return list, false
}
