package home

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/goccy/go-yaml"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

const retiredHeader = `# Operation versions that take no new effects any more: a proposal that effectd serve
# loads into the log. What is retired there stays so, whatever this file says later.
# Kept by effectd operation retire.
`

// Retired is a contract version that takes no new effects.
type Retired struct {
	Operation events.OperationName `yaml:"operation" json:"operation"`
	Version   int64                `yaml:"version" json:"version"`
}

type retiredFile struct {
	Retired []Retired `yaml:"retired"`
}

// Retired reads what the owner has retired; none if there is no such file.
func (h *Home) Retired() ([]Retired, error) {
	text, err := os.ReadFile(h.RetiredFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("retired operations: %w", err)
	}
	var file retiredFile
	if err := h.parseFile(h.RetiredFile(), text, &file); err != nil {
		return nil, err
	}
	return file.Retired, nil
}

// Retire adds a version to the file, and returns what takes it out again; nil if it
// was there already.
func (h *Home) Retire(r Retired) (undo func() error, err error) {
	unlock, err := h.lockKeys()
	if err != nil {
		return nil, err
	}
	defer unlock()
	before, err := h.Retired()
	if err != nil || slices.Contains(before, r) {
		return nil, err
	}
	return func() error { return h.unretire(r) }, h.writeRetired(append(before, r))
}

func (h *Home) unretire(r Retired) error {
	unlock, err := h.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	all, err := h.Retired()
	if err != nil {
		return err
	}
	return h.writeRetired(slices.DeleteFunc(all, func(o Retired) bool { return o == r }))
}

func (h *Home) writeRetired(all []Retired) error {
	if len(all) == 0 {
		return removeFile(h.RetiredFile())
	}
	text, err := yaml.Marshal(retiredFile{all})
	if err != nil {
		return fmt.Errorf("retired operations: %w", err)
	}
	return atomicfile.Write(h.RetiredFile(), append([]byte(retiredHeader), text...), fileMode)
}
