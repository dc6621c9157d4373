package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"sigs.k8s.io/yaml"
)

const faultsFile = "internal/test/sim/testdata/faults.yaml"

// fault is a deliberate bug in production code. faultsFile describes the fields.
type fault struct {
	Name string `json:"name"`
	File string `json:"file"`
	Old  string `json:"old"`
	New  string `json:"new"`
	Test string `json:"test"`
}

func readFaults() ([]fault, error) {
	text, err := os.ReadFile(faultsFile)
	if err != nil {
		return nil, err
	}
	var faults []fault
	if err := yaml.UnmarshalStrict(text, &faults); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", faultsFile, err)
	}
	return faults, nil
}

// apply returns the text of the fault's file with the bug. The file itself is not changed.
func (f fault) apply() (string, error) {
	text, err := os.ReadFile(f.File)
	if err != nil {
		return "", err
	}
	source := string(text)
	if n := strings.Count(source, f.Old); n != 1 {
		return "", fmt.Errorf("%s contains %q %d times instead of once", f.File, f.Old, n)
	}
	return strings.Replace(source, f.Old, f.New, 1), nil
}

// checkQuotes returns an error that lists every fault which no longer applies.
func checkQuotes(faults []fault) error {
	var stale []error
	for _, f := range faults {
		if _, err := f.apply(); err != nil {
			stale = append(stale, fmt.Errorf("%s: %w", f.Name, err))
		}
	}
	if len(stale) > 0 {
		return fmt.Errorf("update these quotes in %s:\n%w", faultsFile, errors.Join(stale...))
	}
	return nil
}
