package revision

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestWhichContainersAreNew(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(good *Revision, p *Pod, init, main *Container)
		want []string
	}{
		"nothing":              {func(*Revision, *Pod, *Container, *Container) {}, nil},
		"the image of another": {func(_ *Revision, _ *Pod, _, main *Container) { main.Image, main.ImageID = "code:1", "c1" }, []string{"main"}},
		"a new name":           {func(_ *Revision, _ *Pod, _, main *Container) { main.Name = "server" }, nil},
		"an image volume":      {func(_ *Revision, _ *Pod, _, main *Container) { main.ImageVolumes = "[theme:2]" }, []string{"main"}},
		"an init image":        {func(_ *Revision, _ *Pod, init, _ *Container) { init.Image, init.ImageID = "code:2", "" }, []string{"init", "main"}},
		"another tag of it":    {func(_ *Revision, _ *Pod, init, _ *Container) { init.Image = "code:stable" }, nil},
		"an init image volume": {func(_ *Revision, _ *Pod, init, _ *Container) { init.ImageVolumes = "[theme:1]" }, []string{"init", "main"}},
		"a build before main":  {func(_ *Revision, p *Pod, init, _ *Container) { p.Template, init.ImageID = "v1", "c2" }, []string{"init"}},
		"a build that main ran": {func(_ *Revision, p *Pod, init, main *Container) {
			p.Template, init.ImageID, main.Started = "v1", "c2", true
		}, []string{"init", "main"}},
		"a revision of 0.6.0": {func(good *Revision, _ *Pod, _, _ *Container) {
			good.Containers["main"] = Start{Image: "php:8", ImageID: "p8"}
		}, nil},
	} {
		p := &Pod{Template: "v2", Containers: []Container{
			{Name: "init", Image: "code:1", ImageID: "c1", ImageVolumes: "[]"},
			{Name: "main", Image: "php:8", ImageID: "p8", ImageVolumes: "[theme:1]", Suppliers: []*corev1.Container{{Name: "init"}}},
		}}
		good := &Revision{Template: "v1", Containers: withStartsOf(p, nil)}
		c.edit(good, p, &p.Containers[0], &p.Containers[1])
		var got []string
		for _, changed := range p.withChangedImage(good) {
			got = append(got, changed.Name)
		}
		require.Equal(t, c.want, got, name)
	}
}
