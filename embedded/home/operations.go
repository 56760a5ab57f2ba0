package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/events"
)

// OperationFiles lists the files in the operations/ directory. It returns the contract files
// separately from the other files, which effectd ignores. It skips subdirectories and hidden files,
// because editors and volume mounts create them. A missing operations/ directory is not an error.
func (h *Home) OperationFiles() (contracts, others []string, err error) {
	return ListOperationFiles(h.OperationsDir())
}

// ListOperationFiles is [Home.OperationFiles] for any directory.
func ListOperationFiles(dir string) (contracts, others []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, nil, fmt.Errorf("list operations: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		file := filepath.Join(dir, e.Name())
		switch filepath.Ext(file) {
		case ".yaml", ".yml":
			contracts = append(contracts, file)
		default:
			others = append(others, file)
		}
	}
	return contracts, others, nil
}

// OperationFile returns the path for a contract that is copied from the log: NAME.yaml, or
// NAME@VERSION.yaml if the version is not zero.
func (h *Home) OperationFile(name events.OperationName, version int64) (string, error) {
	file := string(name)
	if version != 0 {
		file += fmt.Sprintf("@%d", version)
	}
	if !filepath.IsLocal(file) {
		return "", fmt.Errorf("the log registers an operation with the invalid name %q", name)
	}
	return filepath.Join(h.OperationsDir(), file+".yaml"), nil
}
