package notify

import (
	"encoding/json/v2"
	"io"
	"mime"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/effectd/effectd/embedded/home"
)

// renderedNotice is a notice as the recipient sees it.
type renderedNotice struct{ title, text, link string }

// parseNtfyMessage parses a message the way an ntfy server would. The server requires each header
// to be ASCII or a sequence of RFC 2047 encoded words, and it turns a body of more than 4,096 bytes
// into an attachment.
func parseNtfyMessage(t *testing.T, r *http.Request, body string) renderedNotice {
	t.Helper()
	for name, values := range r.Header {
		for i := range values[0] {
			if values[0][i] > '~' {
				t.Errorf("header %s is not in ASCII: %q", name, values[0])
			}
		}
	}
	if len(body) > 4096 || !utf8.ValidString(body) {
		t.Errorf("the body of %d bytes would become an attachment", len(body))
	}
	title, err := new(mime.WordDecoder).DecodeHeader(r.Header.Get("Title"))
	if err != nil {
		t.Error(err)
	}
	return renderedNotice{title, body, r.Header.Get("Click")}
}

var slackLinkPattern = regexp.MustCompile(`<(https?://[^<>|]+)\|[^<>|]+>`)

// parseSlackMessage parses a message the way a Slack incoming webhook would. Slack treats text
// between < and > as a link or a command, and it splits a message of more than 4,000 characters.
func parseSlackMessage(t *testing.T, r *http.Request, body string) renderedNotice {
	t.Helper()
	var m slackMessage
	if err := json.Unmarshal([]byte(body), &m, json.RejectUnknownMembers(true)); err != nil || r.Header.Get("Content-Type") != "application/json" {
		t.Errorf("invalid_payload: %v, %s", err, r.Header.Get("Content-Type"))
	}
	if n := utf8.RuneCountInString(m.Text); n > 4000 {
		t.Errorf("the message has %d characters", n)
	}
	for _, b := range m.Blocks {
		if n := utf8.RuneCountInString(b.Text.Text); n == 0 || n > 3000 {
			t.Errorf("invalid_blocks: a section has %d characters, want 1 to 3000", n)
		}
	}
	link := slackLinkPattern.FindStringSubmatch(m.Text)
	if link == nil {
		t.Fatalf("no link: %s", m.Text)
	}
	rest := strings.Replace(m.Text, link[0], "", 1)
	if strings.ContainsAny(rest, "<>") || strings.Count(rest, "&") != strings.Count(rest, "&amp;")+strings.Count(rest, "&lt;")+strings.Count(rest, "&gt;") {
		t.Errorf("the message contains unescaped markup: %s", rest)
	}
	plain := strings.NewReplacer("&lt;", "<", "&gt;", ">", "&amp;", "&")
	title, text, _ := strings.Cut(plain.Replace(rest), "\n")
	return renderedNotice{strings.Trim(title, "*"), strings.TrimSpace(text), plain.Replace(link[1])}
}

// Each format preserves special characters and truncates long text cleanly.
func TestFormatsPreserveSpecialCharactersAndTruncateLongText(t *testing.T) {
	for format, reads := range map[string]func(*testing.T, *http.Request, string) renderedNotice{home.FormatNtfy: parseNtfyMessage, home.FormatSlack: parseSlackMessage} {
		var got renderedNotice
		s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}
			got = reads(t, r, string(body))
		}))
		defer s.Close()
		to := newReceiver(s.URL+"/topic", format)
		for _, n := range []Notice{
			{On: home.NotifyUnknown, Title: "An effect may have happened", Text: "The outcome of charge is unknown.", Link: "https://ledger.example.org/effects/1"},
			{On: home.NotifyBudget, Title: "Ein Budget für Tōkyō ist fast verbraucht ☂", Text: "Task <!channel> & Söhne has 1 of 5 € left.", Link: "https://ledger.example.org/tasks?a=1&b=2"},
		} {
			if err := to.post(t.Context(), &n); err != nil {
				t.Fatal(err)
			}
			if want := (renderedNotice{n.Title, n.Text, n.Link}); got != want {
				t.Errorf("%s: rendered %q, want %q", format, got, want)
			}
		}
		long := Notice{On: home.NotifyDistrust, Title: "The ledger is not trusted", Text: "a" + strings.Repeat("日本語", 1000), Link: "https://ledger.example.org/"}
		if err := to.post(t.Context(), &long); err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(long.Text, strings.TrimSuffix(got.text, "…")) || len(got.text) < 2000 {
			t.Errorf("%s: long text rendered as %d bytes: %.100q", format, len(got.text), got.text)
		}
	}
}

// Slack shows users' text in a section that has no markup, and the fallback for other clients shows
// it as code (invariant N8).
func TestUserTextIsNotSlackMarkup(t *testing.T) {
	for _, text := range []string{"*paid*", "_paid_", "~paid~", "``` *paid*", "https://example.org/sign", "www.example.org", "@channel", ":moneybag:", strings.Repeat("*&", 3000)} {
		m := (&Notice{Title: "Waiting", Text: "Resource: " + text, Link: "https://ledger.example.org/"}).slackMessage()
		if got := m.Blocks[1].Text; got.Type != "plain_text" || got.Emoji == nil || *got.Emoji || !strings.HasPrefix(got.Text, "Resource: "+text[:1]) || len(got.Text) > 3000 {
			t.Errorf("%.20q: section = %+v, want at most 3000 bytes of plain text without emoji", text, got)
		}
		if parts := strings.Split(m.Text, "```"); len(parts) != 3 || strings.Contains(parts[1], "`") || !strings.HasPrefix(parts[1], "Resource: ") {
			t.Errorf("%.20q: fallback = %q, want the text inside one code block", text, m.Text)
		}
	}
}
