package filewrite

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/dispatcher/prooftest"
)

// documentedOutcome returns the text that docs/reference/adapters.md uses for a result.
func documentedOutcome(a Answer) string {
	switch a.Proof {
	case Written:
		return prooftest.Succeeded
	case NotWritten:
		return prooftest.NoEffect
	}
	return prooftest.Unknown(a.Reason)
}

// This test uses real files to check each row of the outcome table in docs/reference/adapters.md.
// It injects the errors that a real file system cannot be made to produce on demand.
func TestDocumentedOutcomes(t *testing.T) {
	writes := func(w Write) func(*testing.T) string {
		return func(t *testing.T) string {
			w := w
			w.Root, _ = newRoot(t)
			writeFile(t, filepath.Join(w.Root, "a"), "old")
			if err := os.Symlink("../outside", filepath.Join(w.Root, "up")); err != nil {
				t.Fatal(err)
			}
			return documentedOutcome(write(t, w))
		}
	}
	moves := func(err error, moved bool) func(*testing.T) string {
		return func(t *testing.T) string {
			w := Write{Content: []byte("new"), Path: "b"}
			w.Root, _ = newRoot(t)
			p, failed := openTarget(w)
			if failed != nil {
				t.Fatal(failed)
			}
			defer p.close()
			if failed := p.writeTempFile(w); failed != nil {
				t.Fatal(failed)
			}
			defer p.removeTempFile()
			if moved {
				if failed := p.parent.Link(p.temp, p.name); failed != nil {
					t.Fatal(failed)
				}
			}
			return documentedOutcome(newAnswerFromError(p.finish(&os.LinkError{Op: "linkat", Err: err}, (*target).sync), "sum"))
		}
	}
	prooftest.Check(t, "file", map[string]func(*testing.T) string{
		"create: the name already exists":           writes(Write{Path: "a"}),
		"replace: the file does not exist":          writes(Write{Path: "b", Expect: digestString("old")}),
		"replace: the content differs":              writes(Write{Path: "a", Expect: digestString("older")}),
		"replace: the target is not a regular file": writes(Write{Path: "dir", Expect: digestString("old")}),
		"replace: the file system has no reliable lock": func(*testing.T) string {
			return documentedOutcome(newAnswerFromError(classifyLockError(unix.ENOLCK), ""))
		},
		"the path escapes the root":                                    writes(Write{Path: "up/b"}),
		"the directory does not exist":                                 writes(Write{Path: "none/b"}),
		"the file exists and is durable":                               writes(Write{Path: "b"}),
		"no space or no permission for the name":                       moves(unix.ENOSPC, false),
		"an I/O error in the commit, and the target lacks the content": moves(unix.EIO, false),
		"an error in the commit, but the target has the content":       moves(unix.EIO, true),
		"the directory cannot be fsynced": func(t *testing.T) string {
			w := Write{Path: "b"}
			w.Root, _ = newRoot(t)
			return documentedOutcome(do(t.Context(), w, defaultOptions(), func(*target) error { return unix.EIO }))
		},
		"the deadline passes before the commit": func(t *testing.T) string {
			w := Write{Path: "b"}
			w.Root, _ = newRoot(t)
			o := defaultOptions()
			o.Now = func() time.Time { return o.Deadline }
			return documentedOutcome(Do(t.Context(), w, o))
		},
		"the node stops before the commit": func(t *testing.T) string {
			w := Write{Path: "b"}
			w.Root, _ = newRoot(t)
			ctx, stop := context.WithCancel(t.Context())
			stop()
			return documentedOutcome(Do(ctx, w, defaultOptions()))
		},
		"another writer holds the directory lock until the deadline": func(t *testing.T) string {
			w := Write{Path: "a", Expect: digestString("old")}
			w.Root, _ = newRoot(t)
			writeFile(t, filepath.Join(w.Root, "a"), "old")
			p, err := openTarget(w)
			if err != nil {
				t.Fatal(err)
			}
			defer p.close()
			unlock, err := p.lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer unlock()
			return documentedOutcome(Do(t.Context(), w, Options{Now: time.Now, Deadline: time.Now().Add(50 * time.Millisecond)}))
		},
	})
}
