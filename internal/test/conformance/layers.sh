#!/usr/bin/env bash
# layers.sh DIR writes the layers of the suite's images to DIR/layers, from Debian 12 and from what build.sh left in DIR.
# It skips the layers that exist. It needs root, gcc, make, bzip2 and mmdebstrap.
set -euo pipefail
dir=$(cd "$1" && pwd)
images=$dir/source/test/images
mirror=$(apt-get indextargets --format "\$(REPO_URI)" | sed -n 's|/debian/$|/debian|p' | sort -u | sed -n 1p)
mkdir -p "$dir/layers"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# layer NAME archives what the function NAME creates in an empty directory.
layer() {
	[ ! -e "$dir/layers/$1.tar" ] || return 0
	echo "==> layer $1"
	mkdir -m 755 "$work/$1"
	cd "$work/$1"
	"$1"
	tar -cf "$work/$1.tar" --owner 0 --group 0 .
	mv "$work/$1.tar" "$dir/layers/"
}

# Debian's build of the shell drops variables such as data-1, which two specs look for. This one has the defaults.
busybox() {
	local apt=$work/apt
	mkdir -p "$apt"/{lists/partial,source} bin etc home root usr/bin var/run
	echo "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >"$apt/sources.list"
	local options=(-qq -o "Dir::Etc::sourcelist=$apt/sources.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$apt/lists"
		-o "Dir::Cache=$apt" -o APT::Sandbox::User=root)
	apt-get "${options[@]}" update
	(cd "$apt" && apt-get "${options[@]}" source --download-only busybox)
	tar -xf "$apt"/busybox_1.37.*.orig.tar.bz2 -C "$apt/source" --strip-components 1
	make -sC "$apt/source" defconfig >/dev/null
	sed -i -e 's/.*CONFIG_STATIC .*/CONFIG_STATIC=y/' -e 's/^CONFIG_TC=y/# CONFIG_TC is not set/' "$apt/source/.config"
	make -sC "$apt/source" -j"$(nproc)" busybox </dev/null >"$apt/log" 2>&1 || { tail "$apt/log"; return 1; }
	cp "$apt/source/busybox" bin/
	bin/busybox --list | xargs -I{} ln -s busybox bin/{}
	ln -s ../../bin/env usr/bin/env
	mkdir -m 1777 tmp
	printf 'root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/home:/bin/false\n' >etc/passwd
	printf 'root:x:0:\nwheel:x:10:root\nnobody:x:65534:\n' >etc/group
}

# Debian replaces Alpine. BusyBox supplies the commands that only Alpine has.
debian() {
	mmdebstrap --quiet --variant=essential --skip=output/dev --dpkgopt='path-exclude=/usr/share/'{doc,locale,man}'/*' \
		--include=curl,bind9-dnsutils,iproute2,netcat-openbsd,socat,procps,nginx-light,mawk bookworm . "$mirror"
	tar -xf "$dir/layers/busybox.tar" -C usr ./bin/busybox
	for applet in $(usr/bin/busybox --list); do
		[ -e "usr/bin/$applet" ] || [ -L "usr/bin/$applet" ] || [ -e "usr/sbin/$applet" ] || ln -s busybox "usr/bin/$applet"
	done
}

agnhost() {
	cp "$dir/agnhost" "$images"/agnhost/porter/localhost.{crt,key} .
	ln -s agnhost agnhost-2
	mkdir uploads etc
	tar -xf "$dir/layers/debian.tar" ./etc/passwd ./etc/group
	echo user-defined-in-image:x:1000:1000::/:/bin/sh >>etc/passwd
	printf 'user-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\n' >>etc/group
}

nginx() {
	mkdir -p etc/nginx
	cat >etc/nginx/nginx.conf <<-'END'
		error_log /dev/stderr;
		events {}
		http { access_log /dev/stdout; server { listen 80; root /usr/share/nginx/html; } }
	END
}

# The ImageVolume spec looks for the name of the original's distribution.
kitten() { cp "$images"/kitten/html/* . && mkdir etc && echo 'NAME="Alpine Linux"' >etc/os-release; }
nautilus() { cp "$images"/nautilus/html/* .; }
pause() { gcc -Os -static -o pause "$dir/source/build/pause/linux/pause.c"; }
nonewprivs() { install -D -m 6755 "$dir/nonewprivs" usr/local/bin/nnp; }
etcd() { install -D "$dir/etcd" usr/local/bin/etcd; }
apiserver() { cp "$dir/sample-apiserver" .; }

for name in busybox debian nginx kitten nautilus pause agnhost nonewprivs etcd apiserver; do
	layer $name
done
