
# Hard-links the sealed data files of the regions in the arguments into files/REGION/KIND/N.
# The files keep their names, so that restic recognizes the ones that it has already read.
for region in "$@"; do
    snapshot "$region" "$PWD/files/$region"
done
while read -r file; do
    case $file in
    # A file without a .resource is still open, and holds only rows that were written after the flush.
    *.tsfile) [[ -e $file.resource ]] || rm "$file" ;;
    *.tsfile.resource) ;;
    # IoTDB appends deletions to these files, so a link would keep changing.
    *.tsfile.mods | *.tsfile.mods2) cp -p "$file" "$file.copy" && mv "$file.copy" "$file" ;;
    ?*) rm "$file" ;;
    esac
done <<<"$(find -L files -type f)"
