package wrap

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/effectd/effectd/cmd/effectd/internal/importer"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
)

// A journal writes files, and can put the old ones back.
type journal struct{ undos []func() error }

func (j *journal) write(path string, text []byte) error {
	old, err := os.ReadFile(path)
	mode := os.FileMode(0o600)
	if info, err := os.Stat(path); err == nil {
		mode = info.Mode().Perm()
	}
	switch {
	case errors.Is(err, os.ErrNotExist):
		j.undos = append(j.undos, func() error { return os.RemoveAll(path) })
	case err != nil || bytes.Equal(old, text):
		return err
	default:
		j.undos = append(j.undos, func() error { return atomicfile.Write(path, old, mode) })
	}
	return atomicfile.Write(path, text, mode)
}

func (j *journal) undo() (err error) {
	for _, undo := range slices.Backward(j.undos) {
		err = errors.Join(err, undo())
	}
	return err
}

// CheckApplied returns an error if an operation file is not registered, because [Plan.Install]
// would register it.
func CheckApplied(h *home.Home, registered []wire.Operation) error {
	digests := map[rulesync.OperationVersion]events.Digest{}
	for _, o := range registered {
		digests[rulesync.OperationVersion{Name: o.Name, Number: o.Version}] = o.Digest
	}
	contracts, err := rulesync.LoadContracts(h, func(v rulesync.OperationVersion) events.Digest { return digests[v] })
	if err != nil {
		return err
	}
	for _, c := range contracts {
		if digests[rulesync.OperationVersion{Name: c.Name, Number: c.Version}] != c.Digest {
			return fmt.Errorf("the file of %s in %s is not in force, and this command would apply it", c.Name, h.OperationsDir())
		}
	}
	return nil
}

func (p *Plan) writeFiles(h *home.Home, j *journal) (warnings []string, err error) {
	if err := h.CheckUnwatched(); err != nil {
		return nil, err
	}
	if err := errors.Join(atomicfile.MkdirAll(h.SecretsDir(), 0o700), atomicfile.MkdirAll(h.OperationsDir(), 0o700)); err != nil {
		return nil, err
	}
	// A tool leaves the policy's list of reads before it becomes a write (invariant W2), and enters
	// the list only when its file exists, because a policy cannot name an unknown operation.
	if _, err := p.writePolicy(h, j); err != nil {
		return nil, err
	}
	for _, s := range p.wrapped() {
		if err := s.writeFiles(h, j, p.ledger.Operations); err != nil {
			return nil, err
		}
	}
	return p.writePolicy(h, j)
}

func (s *Server) writeFiles(h *home.Home, j *journal, registered []wire.Operation) error {
	for name, value := range s.secrets {
		if err := j.write(filepath.Join(h.SecretsDir(), name), []byte(value+"\n")); err != nil {
			return err
		}
	}
	changes, err := s.planOperations(h, registered)
	for _, c := range changes {
		if err == nil && c.path != "" {
			err = j.write(c.path, c.text)
		}
		if err == nil && c.retires != "" {
			err = s.retire(h, j, c.retires, registered)
		}
		if c.warning != "" {
			s.warnings = append(s.warnings, c.warning)
		}
	}
	return err
}

// An operationChange writes a file, retires an operation's registered versions, or does both. The
// zero value does nothing.
type operationChange struct {
	path             string
	text             []byte
	retires, warning string
}

func (s *Server) planOperations(h *home.Home, registered []wire.Operation) (changes []operationChange, err error) {
	for _, c := range s.candidates {
		change, err := s.planOperation(h, c, registered)
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	// The file of a tool that has gone stays, because the owner's policies may name its operation.
	for _, old := range s.known.Tools {
		if !slices.ContainsFunc(s.tools, func(t toolRecord) bool { return t.Operation == old.Operation }) {
			changes = append(changes, operationChange{retires: old.Operation})
		}
	}
	return changes, nil
}

func operationFile(h *home.Home, name string) string {
	return filepath.Join(h.OperationsDir(), name+".yaml")
}

// An operation file begins with the version and the digest of the text that was generated. They
// show whether the server or the owner has changed anything since (invariant W3).
const markFormat = "# Written by effectd wrap as version %d, checksum %s. It does not overwrite your edits.\n"

var markPattern = regexp.MustCompile(`^# Written by effectd wrap as version (\d+), checksum (\w+)\..*\n`)

func checksum(text []byte) string { return string(events.DigestBytes(text)[:16]) }

// isGenerated reports whether an operation file is as this package wrote it.
func isGenerated(text []byte) bool {
	m := markPattern.FindSubmatch(text)
	return m != nil && checksum(text[len(m[0]):]) == string(m[2])
}

// planOperation returns a new version of a tool's operation, unless the tool is unchanged.
func (s *Server) planOperation(h *home.Home, c *importer.Candidate, registered []wire.Operation) (none operationChange, err error) {
	path := operationFile(h, c.Name)
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return none, err
	}
	isEdited := err == nil && !isGenerated(old)
	if m := markPattern.FindSubmatch(old); m != nil {
		c.Version, _ = strconv.Atoi(string(m[1])) // a wrong version only makes the checksums differ
		if _, isKnown := s.knownTool(c.Source); isKnown {
			if file, err := c.File(); err == nil && checksum(file.Text) == string(m[2]) {
				return none, nil
			}
		}
	}
	c.Version = 1
	for _, o := range registered {
		if string(o.Name) == c.Name {
			c.Version = max(c.Version, int(o.Version)+1)
		}
	}
	file, err := c.File()
	if err != nil {
		return none, fmt.Errorf("%s: %w", path, err)
	}
	text := append(fmt.Appendf(nil, markFormat, c.Version, checksum(file.Text)), file.Text...)
	if isEdited {
		return operationChange{path: path + ".new", text: text, warning: fmt.Sprintf("%s has changed, but you have edited %s; copy your edits to "+
			"%[2]s.new, rename that file, and run effectd policy apply", c.Source, path)}, nil
	}
	return operationChange{path: path, text: text, retires: c.Name}, nil
}

// retire retires the registered versions of an operation.
func (s *Server) retire(h *home.Home, j *journal, name string, registered []wire.Operation) error {
	s.changed++
	for _, o := range registered {
		if string(o.Name) != name || o.Retired {
			continue
		}
		undo, err := h.Retire(home.Retired{Operation: o.Name, Version: o.Version})
		if undo != nil {
			j.undos = append(j.undos, undo)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
