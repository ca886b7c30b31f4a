use super::*;
use chinwag_base::Generation;
use chinwag_base::mail::Serial;
use std::assert_matches;
use std::fs;

const OVERLAY: OverlayId = OverlayId::from_bytes([7; 16]);
const ADA: NodeId = NodeId::from_bytes([1; 32]);
const BOB: NodeId = NodeId::from_bytes([2; 32]);
const CLEO: NodeId = NodeId::from_bytes([3; 32]);
const TO_BOB: Mailbox = Mailbox { from: ADA, to: BOB };

fn parcel(number: u64) -> LetterName {
    LetterName::Parcel(Serial { generation: Generation::new(1), number })
}

fn put(dir: &mut MailDir, name: LetterName, bytes: usize) -> Result<Answer, Refusal> {
    let request = Request::Put { mailbox: TO_BOB, name, letter: Sealed(vec![1; bytes].into()) };
    dir.answer(ADA, request).map_err(|error| refusal(&error))
}

fn get(dir: &mut MailDir, name: LetterName) -> Option<usize> {
    match dir.answer(BOB, Request::Get { mailbox: TO_BOB, name, part: Part::Whole }) {
        Ok(Answer::Read(letter)) => letter.map(|it| it.0.len()),
        _ => None,
    }
}

fn list(dir: &mut MailDir, member: NodeId) -> Vec<(LetterName, u32)> {
    let Answer::Listed(listing) = dir.answer(member, Request::List).unwrap() else { panic!("no listing") };
    listing.mailboxes.into_iter().flat_map(|(_, letters)| letters).collect()
}

fn relay(parent: &Path, bytes_max: u64) -> MailDir {
    let mut dir = MailDir::of_relay(parent.to_owned(), OVERLAY, Some(bytes_max));
    dir.sweep(SystemTime::now()).unwrap();
    dir
}

fn folder(parent: &Path) -> MailDir {
    prepare_folder(parent, OVERLAY).unwrap();
    MailDir::of_folder(parent.to_owned(), OVERLAY, 1 << 30)
}

fn mailbox_path(parent: &Path) -> PathBuf {
    parent.join(dir_name(OVERLAY)).join(TO_BOB.to_string())
}

#[test]
fn a_relay_creates_its_directory_at_the_first_put_and_counts_its_letters_after_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let parent = root.path().join("state/relay");
    let mut dir = relay(&parent, 1_000);
    assert_eq!((list(&mut dir, ADA), parent.exists()), (vec![], false));
    assert_eq!(put(&mut dir, parcel(1), 600), Ok(Answer::Done));

    let mut dir = relay(&parent, 1_000);
    assert_eq!(put(&mut dir, parcel(2), 10), Ok(Answer::Refused(Refusal::Full)));
    assert_eq!((list(&mut dir, BOB), list(&mut dir, CLEO)), (vec![(parcel(1), 600)], vec![]));

    fs::remove_dir_all(&parent).unwrap();
    assert_eq!(put(&mut dir, parcel(2), 10), Err(Refusal::Absent));
    assert_eq!(put(&mut dir, parcel(2), 10), Ok(Answer::Done));
}

#[test]
fn a_relay_deletes_a_letter_and_its_empty_mailbox_after_ninety_days() {
    let root = tempfile::tempdir().unwrap();
    let mut dir = relay(root.path(), 1_000);
    put(&mut dir, parcel(1), 10).unwrap();
    fs::write(mailbox_path(root.path()).join(PARTIAL), "").unwrap();
    let in_days = |days: u64| SystemTime::now() + Duration::from_hours(24 * days);

    dir.sweep(in_days(89)).unwrap();
    assert_eq!(get(&mut dir, parcel(1)), Some(10));
    dir.sweep(in_days(91)).unwrap();
    assert!(!mailbox_path(root.path()).exists());
}

#[test]
fn the_mount_point_of_an_unplugged_stick_is_absent_and_stays_empty() {
    let root = tempfile::tempdir().unwrap();
    let mut dir = MailDir::of_folder(root.path().to_owned(), OVERLAY, 1_000);
    assert_eq!(put(&mut dir, parcel(1), 10), Err(Refusal::Absent));
    assert_matches!(dir.answer(ADA, Request::List), Err(error) if refusal(&error) == Refusal::Absent);
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[test]
fn other_files_in_a_mailbox_are_neither_listed_nor_deleted() {
    let root = tempfile::tempdir().unwrap();
    let mut dir = folder(root.path());
    put(&mut dir, parcel(1), 10).unwrap();
    let mailbox = mailbox_path(root.path());
    let others =
        ["parcel-1-1 (conflicted copy)", ".DS_Store", "parcel-1-2/notes.txt"].map(|it| mailbox.join(it));
    fs::create_dir(mailbox.join("parcel-1-2")).unwrap();
    others.iter().for_each(|path| fs::write(path, "mine").unwrap());

    assert_eq!((list(&mut dir, BOB), get(&mut dir, parcel(2))), (vec![(parcel(1), 10)], None));
    dir.answer(ADA, Request::Delete { mailbox: TO_BOB, names: vec![parcel(1), parcel(2)] }).unwrap();
    assert_eq!(list(&mut dir, BOB), []);
    assert!(others.iter().all(|path| path.exists()));
}

#[test]
fn an_oversized_letter_is_read_only_up_to_the_limit() {
    let root = tempfile::tempdir().unwrap();
    let mut dir = folder(root.path());
    put(&mut dir, parcel(1), 10).unwrap();
    let file = fs::File::create(mailbox_path(root.path()).join("parcel-1-1")).unwrap();
    file.set_len(4 * LETTER_BYTES_MAX as u64).unwrap();
    assert_eq!(get(&mut dir, parcel(1)), Some(LETTER_BYTES_MAX));
}

#[test]
#[cfg(unix)]
fn no_request_follows_a_link_in_the_folder() {
    use std::os::unix::fs::symlink;
    let root = tempfile::tempdir().unwrap();
    let outside = tempfile::tempdir().unwrap();
    let secret = outside.path().join("parcel-1-1");
    fs::write(&secret, "secret").unwrap();
    let mut dir = folder(root.path());
    let mailbox = mailbox_path(root.path());
    let delete = Request::Delete { mailbox: TO_BOB, names: vec![parcel(1)] };

    symlink(outside.path(), &mailbox).unwrap();
    assert_eq!((list(&mut dir, BOB), get(&mut dir, parcel(1))), (vec![], None));
    assert_eq!(put(&mut dir, parcel(1), 10), Err(Refusal::Absent));
    dir.answer(ADA, delete).unwrap();

    fs::remove_file(&mailbox).unwrap();
    fs::create_dir(&mailbox).unwrap();
    symlink(&secret, mailbox.join("parcel-1-1")).unwrap();
    symlink(&secret, mailbox.join(PARTIAL)).unwrap();
    assert_eq!((list(&mut dir, BOB), get(&mut dir, parcel(1))), (vec![], None));
    assert_eq!(put(&mut dir, parcel(1), 10), Ok(Answer::Done));
    assert_eq!(fs::read_to_string(&secret).unwrap(), "secret");
}
