package guard

import (
	"encoding/json/jsontext"
	"strconv"
	"time"

	"golang.org/x/mod/semver"
)

const (
	// DefaultHold is shorter than the minute after which most clients give up.
	DefaultHold = 50 * time.Second
	// LongHold is the default hold of a write that needs approval, in a patient client.
	LongHold = 280 * time.Second
	// ledgerGrace extends a shorter hold while the ledger starts, so that there is a link to return.
	ledgerGrace = 15 * time.Second

	progressInterval = 5 * time.Second
)

// isPatient reports whether the client waits for a tool call for five minutes or more, unless its user
// has changed that.
//
// A Codex that reports no version counts as an earlier one.
func (c clientInfo) isPatient() bool {
	if c.name == "codex-mcp-client" { // earlier versions wait for one or two minutes
		return semver.Compare("v"+c.version, "v0.141.0") >= 0
	}
	return c.name == "claude-code" || c.name == "gemini-cli-mcp-client"
}

func (g *guard) holdTime() time.Duration {
	if g.Hold == nil || *g.Hold == 0 {
		return DefaultHold
	}
	return *g.Hold
}

// endHold answers a call that has waited for long enough, or extends its hold.
func (w *write) endHold(c *call) {
	g := w.g
	g.mu.Lock()
	defer g.mu.Unlock()
	hasLongHold := g.Hold == nil && w.directions != "" && g.client.isPatient()
	switch waited := time.Since(c.arrived); {
	case w.stage == stagePreparing && waited+g.holdTime() < ledgerGrace:
		c.hold.Reset(g.holdTime())
	case hasLongHold && waited < LongHold:
		c.hold.Reset(LongHold - waited)
	default:
		g.answer(c, w.replyWaiting())
	}
}

// reportProgress tells the open calls that have a progress token what the write is waiting for. It runs
// under guard.mu, and only before the write is sent, because the token is then the server's.
//
// The values rise in millionths. The server's own follow unchanged, even if they start at 0.
func (w *write) reportProgress(text string) {
	for _, c := range w.calls {
		token := c.params.child("_meta").get("progressToken")
		if token == nil || time.Since(c.reportedAt) < progressInterval {
			continue
		}
		c.reports, c.reportedAt = c.reports+1, time.Now()
		// Progress must increase, so these values stay below the server's.
		progress := jsontext.Value(strconv.FormatFloat(float64(c.reports)/1e6, 'f', -1, 64))
		params := object{}.with("progressToken", token).with("progress", progress).with("message", quote("effectd: "+text))
		w.g.sendToClient(envelope.with("method", quote("notifications/progress")).with("params", params.text()).text())
	}
}
