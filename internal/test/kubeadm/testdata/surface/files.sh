# Prints the files and mounts of the pods whose UIDs are the arguments, as lines of a key, a tab and a value.
# shellcheck shell=bash
shopt -s nullglob
roots=(/var/lib/kubelet/plugins/kubernetes.io /mnt/surface)
for uid; do roots+=(/var/lib/kubelet/pods/"$uid"); done
# The kubelet removes logs only in its garbage collection, up to a minute after their pod.
[ ! -e /etc/kubernetes/manifests/static.yaml ] || roots+=(/var/log/pods/default_* /var/log/containers/*_default_*)

for root in "${roots[@]}"; do
	[ -e "$root" ] || [ -L "$root" ] || continue
	find "$root" -printf 'file %p\t%M %U:%G %l\n'
	find "$root" -type f \( -name vol_data.json -o -name options -o -name etc-hosts \) | while read -r file; do
		# Only the first comment of a hosts file has a meaning.
		printf 'content %s\t%s\n' "$file" "$(sed '2,${/^#/d}' "$file" | tr '\t\n' '  ')"
	done
	# find has printed the mode and group, whether a mount option or chmod set them.
	findmnt -rno TARGET,FSTYPE,FSROOT,PROPAGATION,OPTIONS | sed -E 's/,(mode|gid)=[0-9]+//g' |
		sed -n "s|^\($root/[^ ]*\) |mount \1\t|p"
done
