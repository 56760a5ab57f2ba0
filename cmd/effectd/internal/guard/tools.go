package guard

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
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
	stepArgument string
}

// A catalog has the tools that the server has listed since it last announced a change.
type catalog struct {
	generation int
	tools      map[string]tool
}

func (c *catalog) invalidate() {
	c.generation++
	clear(c.tools)
}

// add records tools that were requested in the given generation, and reports whether that is current.
func (c *catalog) add(tools map[string]tool, generation int) bool {
	if generation == c.generation {
		maps.Copy(c.tools, tools)
	}
	return generation == c.generation
}

// readDefinition adds a tool to a list, and returns the definition for the client.
func (g *guard) readDefinition(text jsontext.Value, list map[string]tool) jsontext.Value {
	definition, err := parseObject(text)
	if err != nil {
		return text
	}
	name := stringOf(definition.get("name"))
	isHinted := g.TrustHints && definition.child("annotations").get("readOnlyHint").Kind() == 't'
	if g.countsAsRead(name, isHinted) {
		if _, isRepeated := list[name]; !isRepeated {
			list[name] = tool{isRead: true}
		}
		return text
	}
	schema, argument := addStep(definition.get("inputSchema"))
	list[name] = tool{stepArgument: argument}
	return definition.with("inputSchema", schema).text()
}

// presentTools returns the response to the client's tools/list, in which each write takes a step.
func (g *guard) presentTools(m message, generation int) []byte {
	result, list := m.child("result"), map[string]tool{}
	definitions := itemsOf(result.get("tools"))
	if len(definitions) == 0 {
		return m.text()
	}
	for i, text := range definitions {
		definitions[i] = g.readDefinition(text, list)
	}
	if g.catalog.add(list, generation) && stringOf(result.get("nextCursor")) == "" {
		g.warnOfUnmatchedAsk()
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
			list := g.listTools(ctx, c.params.child("_meta"))
			g.locked(func() { isDone = g.catalog.add(list, generation) })
		}
		if isDone {
			return
		}
	}
}

// listTools returns the tools on the pages that the server delivers.
func (g *guard) listTools(ctx context.Context, meta object) map[string]tool {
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
			break
		}
		params = params.with("cursor", page.get("nextCursor"))
	}
	return list
}
