package home

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/goccy/go-yaml"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

const retiredHeader = `# Operation versions that no longer accept new effects. effectd serve loads this file into the log.
# Once loaded, a retirement is permanent, even if you remove it here.
# Maintained by effectd operation retire.
`

// Retired identifies a contract version that no longer accepts new effects.
type Retired struct {
	Operation events.OperationName `yaml:"operation" json:"operation"`
	Version   int64                `yaml:"version" json:"version"`
}

type retiredFile struct {
	Retired []Retired `yaml:"retired"`
}

// Retired reads retired.yaml. It returns nil if the file does not exist.
func (h *Home) Retired() ([]Retired, error) {
	text, err := os.ReadFile(h.RetiredFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read retired operations: %w", err)
	}
	var file retiredFile
	if err := h.parseFile(h.RetiredFile(), text, &file); err != nil {
		return nil, err
	}
	return file.Retired, nil
}

// Retire adds a version to retired.yaml and returns a function that removes it again. The function
// is nil if the version was already listed.
func (h *Home) Retire(r Retired) (undo func() error, err error) {
	if err := h.CheckUnwatched(); err != nil {
		return nil, fmt.Errorf("%s was not changed: %w", h.RetiredFile(), err)
	}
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
		return fmt.Errorf("encode retired operations: %w", err)
	}
	return atomicfile.Write(h.RetiredFile(), append([]byte(retiredHeader), text...), fileMode)
}
