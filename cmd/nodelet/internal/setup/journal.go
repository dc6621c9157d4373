package setup

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
)

// undoJournal records the changes of setup so that they can be undone.
type undoJournal struct {
	Files    []File              `json:"files,omitempty"`
	Images   []string            `json:"images,omitempty"`
	Commands []preflight.Command `json:"commands,omitempty"`
}

func (m Machine) journalPath() string { return path.Join(m.JournalDir, "setup.json") }

func (m Machine) readJournal() (undoJournal, error) {
	var j undoJournal
	text, err := m.readFile(m.journalPath())
	if err != nil {
		return j, fmt.Errorf("cannot read the setup journal: %w", err)
	}
	if text == nil {
		return j, nil
	}
	if err := json.Unmarshal([]byte(*text), &j); err != nil {
		return j, fmt.Errorf("cannot parse the setup journal %s: %w", m.journalPath(), err)
	}
	return j, nil
}

// writeJournal stores the journal, or removes its file if it is empty.
func (m Machine) writeJournal(j undoJournal) error {
	if len(j.Files) == 0 && len(j.Images) == 0 && len(j.Commands) == 0 {
		return m.writeFile(m.journalPath(), nil)
	}
	text, err := json.MarshalIndent(j, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot encode the setup journal: %w", err)
	}
	return m.writeFile(m.journalPath(), new(string(text)+"\n"))
}

// record records a change. If setup changes a file twice, the original content is kept, unless the file was modified
// externally in between. A tuning and another kind of change get separate entries.
func (j *undoJournal) record(f File) undoJournal {
	if i := lastChange(j.Files, f.Path); i < 0 || j.Files[i].Tuning != f.Tuning {
		j.Files = append(j.Files, f)
	} else {
		if equalContent(f.Before, j.Files[i].After) {
			f.Before = j.Files[i].Before
			f.OnlyOCIRuntime = f.OnlyOCIRuntime && j.Files[i].OnlyOCIRuntime
		}
		f.Restart = f.Restart || j.Files[i].Restart
		j.Files[i] = f
	}
	return *j
}

func (j *undoJournal) recordImage(name string) undoJournal {
	if !slices.Contains(j.Images, name) {
		j.Images = append(j.Images, name)
	}
	return *j
}

func (j *undoJournal) recordCommand(c preflight.Command) undoJournal {
	if !slices.ContainsFunc(j.Commands, func(old preflight.Command) bool { return slices.Equal(old.Run, c.Run) }) {
		j.Commands = append(j.Commands, c)
	}
	return *j
}
