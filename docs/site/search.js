// List a heading that equals the query first, such as a setting's name. Sphinx gives it the same
// score as any page that has one word of the query in a heading.

const EXACT_HEADING_BONUS = 100;

document.addEventListener("DOMContentLoaded", () => {
  const query = new URLSearchParams(window.location.search).get("q") ?? "";
  Scorer.score = ([_page, title, _anchor, _description, score]) => {
    const heading = title.split(" > ").at(-1);
    const isExact = heading.toLowerCase() === query.trim().toLowerCase();
    return isExact ? score + EXACT_HEADING_BONUS : score;
  };
});
